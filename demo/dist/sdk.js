import{a as r,d as o}from"./chunk-A3QYO6RM.js";import{F as t}from"./chunk-JM3SGHU2.js";import{Va as e}from"./chunk-YS2FT4NZ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
