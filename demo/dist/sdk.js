import{F as t,a as r,h as o}from"./chunk-JGAXH2AD.js";import{Za as e}from"./chunk-SVYPVZB7.js";export{r as CallError,o as Channels,t as Client,e as Identity};
