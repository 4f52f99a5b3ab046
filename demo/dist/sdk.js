import{F as t,a as r,h as o}from"./chunk-IYO2MM5S.js";import{Za as e}from"./chunk-SVYPVZB7.js";export{r as CallError,o as Channels,t as Client,e as Identity};
