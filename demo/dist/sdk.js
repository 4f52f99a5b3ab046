import{F as t,a as r,h as o}from"./chunk-EB3PGUPK.js";import{Za as e}from"./chunk-KK46JVWX.js";export{r as CallError,o as Channels,t as Client,e as Identity};
