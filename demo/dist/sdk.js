import{a as r,c as e,h as o,k as t}from"./chunk-YDDV44XG.js";import"./chunk-OOJPAEMI.js";import"./chunk-E72DE6X4.js";export{r as CallError,o as Channels,t as Client,e as Identity};
