// Compiles the SDK into dist in the current directory. It is run by npm, which puts tsc on the path.
// Its arguments go to tsc: an installation from git passes --noCheck, which gives the same files in a third of the time.

import { execSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

function compile(config, outDir) {
  const project = relative('.', fileURLToPath(new URL(`../${config}`, import.meta.url)));
  execSync(['tsc', '-p', project, '--outDir', outDir, ...process.argv.slice(2)].join(' '), { stdio: 'inherit' });
}

compile('tsconfig.json', 'dist');
compile('tsconfig.node.json', 'dist');

// Yjs has separate copies for import and require, and the provider must use the same one as the application.
// So src/yjs is also compiled to CommonJS. Its relative paths lead to the same ES modules as those of dist/yjs.
compile('tsconfig.cjs.json', 'dist/yjs-cjs');
writeFileSync('dist/yjs-cjs/package.json', '{ "type": "commonjs", "sideEffects": false }\n');
