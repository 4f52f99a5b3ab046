import{F as t,a as r,h as o}from"./chunk-EWKRM33I.js";import{fb as e}from"./chunk-ENGV2QKL.js";export{r as CallError,o as Channels,t as Client,e as Identity};
