import{F as t,a as r,h as o}from"./chunk-MVS2CYK5.js";import{fb as e}from"./chunk-CEQ6C4YD.js";export{r as CallError,o as Channels,t as Client,e as Identity};
