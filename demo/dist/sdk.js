import{a as r,s as o,v as t}from"./chunk-NNYRO56Q.js";import"./chunk-UWDLWEXN.js";import{ka as e}from"./chunk-YG4DJ3UJ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
