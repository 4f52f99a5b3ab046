import{F as t,a as r,h as o}from"./chunk-L2DPMJJ2.js";import{$a as e}from"./chunk-X325YI34.js";export{r as CallError,o as Channels,t as Client,e as Identity};
