import{F as t,a as r,h as o}from"./chunk-TCQESYKK.js";import{Za as e}from"./chunk-MFZU3PYF.js";export{r as CallError,o as Channels,t as Client,e as Identity};
