import{F as t,a as r,h as o}from"./chunk-LVKGU4V4.js";import{Za as e}from"./chunk-QLAQKKNR.js";export{r as CallError,o as Channels,t as Client,e as Identity};
