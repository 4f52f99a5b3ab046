import{a as r,d as o}from"./chunk-4RWPY4LC.js";import{F as t}from"./chunk-KWL27AMK.js";import{Va as e}from"./chunk-YS2FT4NZ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
