import{K as o,N as t,a as r}from"./chunk-XVUWO4OG.js";import"./chunk-RPB6DUTI.js";import{oa as e}from"./chunk-O5AODSYT.js";export{r as CallError,o as Channels,t as Client,e as Identity};
