import{a as r,d as o}from"./chunk-H7MT5H34.js";import{F as t}from"./chunk-4LIT6L3F.js";import{Va as e}from"./chunk-BCMTL3IZ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
