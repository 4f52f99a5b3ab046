import{A as c,B as d,y as a,z as b}from"./chunk-OOJPAEMI.js";import"./chunk-E72DE6X4.js";export{d as decapsulate,c as encapsulate,b as publicKey,a as publicSize};
