import{a as r,r as o,u as t}from"./chunk-JE3MCBCC.js";import"./chunk-TN3GBPIC.js";import{la as e}from"./chunk-33EQC2VM.js";export{r as CallError,o as Channels,t as Client,e as Identity};
