import{a as r,d as o}from"./chunk-WQ2T3W5Q.js";import{E as t}from"./chunk-XSHLJO6I.js";import{Za as e}from"./chunk-QLAQKKNR.js";export{r as CallError,o as Channels,t as Client,e as Identity};
