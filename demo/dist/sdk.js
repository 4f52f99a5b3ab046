import{a as r,c as e,h as o,k as t}from"./chunk-XR7J5ZVZ.js";import"./chunk-Y3FBFPJ2.js";export{r as CallError,o as Channels,t as Client,e as Identity};
