import{K as o,N as t,a as r}from"./chunk-7A3UYXHG.js";import"./chunk-VNIIPROE.js";import{oa as e}from"./chunk-YMONMWUH.js";export{r as CallError,o as Channels,t as Client,e as Identity};
