import{B as t,a as r,d as o}from"./chunk-QUVMKQEK.js";import{gb as e}from"./chunk-OMMIEFPA.js";export{r as CallError,o as Channels,t as Client,e as Identity};
