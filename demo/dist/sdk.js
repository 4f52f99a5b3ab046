import{a as r,d as o}from"./chunk-QUENZKKX.js";import{F as t}from"./chunk-2KBDQ7TA.js";import{Va as e}from"./chunk-YS2FT4NZ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
