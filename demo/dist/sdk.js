import{a as r,d as o}from"./chunk-YSDKN4FF.js";import{F as t}from"./chunk-K6KATPSU.js";import{Va as e}from"./chunk-PQ5X2MWX.js";export{r as CallError,o as Channels,t as Client,e as Identity};
