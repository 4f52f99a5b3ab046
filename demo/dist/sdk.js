import{K as o,N as t,a as r}from"./chunk-IYDBUIAM.js";import"./chunk-3QMFO2DJ.js";import{oa as e}from"./chunk-GWR5XO6J.js";export{r as CallError,o as Channels,t as Client,e as Identity};
