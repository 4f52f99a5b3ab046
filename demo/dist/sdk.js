import{F as t,a as r,h as o}from"./chunk-EXXZ2TJJ.js";import{$a as e}from"./chunk-OEYQDWYN.js";export{r as CallError,o as Channels,t as Client,e as Identity};
