import{F as t,a as r,h as o}from"./chunk-6PAGHE57.js";import{fb as e}from"./chunk-EKR5EOCW.js";export{r as CallError,o as Channels,t as Client,e as Identity};
