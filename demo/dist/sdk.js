import{K as o,N as t,a as r}from"./chunk-NQ5PJZ37.js";import"./chunk-VKPIF7SF.js";import{oa as e}from"./chunk-GTWG3ZJQ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
