import{F as t,a as r,h as o}from"./chunk-6SUPBP5E.js";import{$a as e}from"./chunk-DOAFH5GE.js";export{r as CallError,o as Channels,t as Client,e as Identity};
