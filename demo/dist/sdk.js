import{K as o,N as t,a as r}from"./chunk-LM2TRFAT.js";import"./chunk-47PIUXMN.js";import{oa as e}from"./chunk-6EROZZ26.js";export{r as CallError,o as Channels,t as Client,e as Identity};
