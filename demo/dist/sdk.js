import{F as t,a as r,h as o}from"./chunk-ZSBKOR55.js";import{$a as e}from"./chunk-UATLEJ4F.js";export{r as CallError,o as Channels,t as Client,e as Identity};
