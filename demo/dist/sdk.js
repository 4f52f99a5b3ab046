import{H as t,a as r,h as o}from"./chunk-MDR4MILQ.js";import{gb as e}from"./chunk-WFGSI3SY.js";export{r as CallError,o as Channels,t as Client,e as Identity};
