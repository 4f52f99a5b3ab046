import{K as o,N as t,a as r}from"./chunk-6C5EHA4O.js";import"./chunk-DXI52NLY.js";import{oa as e}from"./chunk-RM6XQ6EJ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
