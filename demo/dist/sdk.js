import{a as r,d as o}from"./chunk-7DRUT2WZ.js";import{E as t}from"./chunk-OOW6ISCB.js";import{Ya as e}from"./chunk-CCMERIR7.js";export{r as CallError,o as Channels,t as Client,e as Identity};
