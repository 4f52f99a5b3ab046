import{a as r,f as o,i as t}from"./chunk-JXKDHUX5.js";import"./chunk-UWDLWEXN.js";import{ka as e}from"./chunk-YG4DJ3UJ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
