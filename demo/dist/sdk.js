import{a as r,c as e,h as o,k as t}from"./chunk-7OBNOSZH.js";import"./chunk-BU46BJRG.js";export{r as CallError,o as Channels,t as Client,e as Identity};
