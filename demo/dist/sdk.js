import{F as t,a as r,h as o}from"./chunk-I7FE2X5W.js";import{Za as e}from"./chunk-EHSQVXZI.js";export{r as CallError,o as Channels,t as Client,e as Identity};
