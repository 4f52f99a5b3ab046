import{B as t,a as r,d as o}from"./chunk-7OXADLH7.js";import{gb as e}from"./chunk-RK2P4FKP.js";export{r as CallError,o as Channels,t as Client,e as Identity};
