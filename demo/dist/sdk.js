import{F as t,a as r,h as o}from"./chunk-MEDJEME4.js";import{Za as e}from"./chunk-TRHAVSQ4.js";export{r as CallError,o as Channels,t as Client,e as Identity};
