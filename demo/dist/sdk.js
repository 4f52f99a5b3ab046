import{a as r,d as o}from"./chunk-BSEJSBUD.js";import{E as t}from"./chunk-JRRY4MOR.js";import{Za as e}from"./chunk-QLAQKKNR.js";export{r as CallError,o as Channels,t as Client,e as Identity};
