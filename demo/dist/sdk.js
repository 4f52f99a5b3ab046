import{a as r,c as e,h as o,k as t}from"./chunk-NCKFIUNE.js";export{r as CallError,o as Channels,t as Client,e as Identity};
