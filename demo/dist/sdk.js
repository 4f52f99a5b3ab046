import{F as t,a as r,h as o}from"./chunk-YOSTOSFN.js";import{fb as e}from"./chunk-EKR5EOCW.js";export{r as CallError,o as Channels,t as Client,e as Identity};
