import{a as r,d as o}from"./chunk-7DEAB7QJ.js";import{E as t}from"./chunk-X7GQQK42.js";import{Ya as e}from"./chunk-VJIAMJGN.js";export{r as CallError,o as Channels,t as Client,e as Identity};
