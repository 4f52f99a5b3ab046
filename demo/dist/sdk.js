import{B as t,a as r,d as o}from"./chunk-CAQJ5XYW.js";import{hb as e}from"./chunk-PQHLBMOD.js";export{r as CallError,o as Channels,t as Client,e as Identity};
