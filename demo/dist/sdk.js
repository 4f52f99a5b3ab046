import{a as r,d as o}from"./chunk-NVN6KIIR.js";import{F as t}from"./chunk-AN33MFMU.js";import{Va as e}from"./chunk-YS2FT4NZ.js";export{r as CallError,o as Channels,t as Client,e as Identity};
