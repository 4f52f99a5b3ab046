import{a as r,d as o}from"./chunk-SADH3B2S.js";import{F as t}from"./chunk-KQ5U4UNN.js";import{Va as e}from"./chunk-YS2FT4NZ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
