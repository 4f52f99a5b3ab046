import{B as t,a as r,d as o}from"./chunk-BNRPIAWX.js";import{hb as e}from"./chunk-XUVIDELM.js";export{r as CallError,o as Channels,t as Client,e as Identity};
