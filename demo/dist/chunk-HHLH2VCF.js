import{A as b,B as c,C as d,z as a}from"./chunk-FJWPWME5.js";export{d as decapsulate,c as encapsulate,b as publicKey,a as publicSize};
