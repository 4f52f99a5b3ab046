// Generates test/released/api.d.ts from the declarations that tsc emits for a release.

import { execFileSync } from 'node:child_process';
import { readFileSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { scratch } from './relay.js';
import { root } from './vectors.js';

/** The types that programs only pass to the SDK, besides those whose names end in Options. They may come to allow more. */
const inputs = new Set([
  'AcceptFile', 'Allow', 'Confirm', 'ExtraHeaders', 'FileContent', 'Handler', 'Outgoing', 'OutgoingHeaders', 'PushLog',
  'PushNotification', 'RecordChange', 'ServiceBody', 'ServiceHandler', 'Token',
  'ErrorDetail', // programs get it, but its documentation says that later versions may add values
]);

/** The types that programs only get, besides those whose names end in Events. They may gain members. */
const outputs = new Set([
  'Admission', 'CallContext', 'ChatPage', 'ClockSkew', 'DeadLetter', 'Deletion', 'DeviceLogEntry', 'Entry', 'GroupTopics',
  'Invitation', 'JoinedRoom', 'JoinRequest', 'Lifetimes', 'Link', 'LinkStatus', 'Offer', 'Page', 'Pending', 'PendingJoin',
  'Presence', 'PushEntry', 'PushHint', 'PushMessage', 'PushState', 'Question', 'Refusal', 'StoredFile', 'Unreadable', 'Update',
  'Warning', 'Watch', 'WorkerConnection',
]);

interface Declaration {
  file: string;
  name: string;
  kind: string;
  text: string;
}

/** Returns a copy of a commit's package, with its declarations in dist. */
function compile(commit: string): string {
  const dir = scratch();
  const cwd = fileURLToPath(root);
  execFileSync('sh', ['-c', 'git archive "$1:sdk/js" | tar -x -C "$2"', 'sh', commit, dir], { cwd });
  symlinkSync(join(cwd, 'sdk/js/node_modules'), join(dir, 'node_modules'));
  for (const project of ['tsconfig.json', 'tsconfig.node.json']) {
    const args = ['-p', project, '--emitDeclarationOnly', '--removeComments'];
    execFileSync('node_modules/.bin/tsc', args, { cwd: dir, stdio: 'inherit' });
  }
  return dir;
}

/** Returns the names that a file imports or exports from other files of the SDK. */
function importsOf(file: string): { name: string; original: string; from: string; isTypeOnly: boolean }[] {
  const statements = readFileSync(file, 'utf8').matchAll(/^(?:import|export) (type )?\{(.*)\} from '(\..*)\.js';$/gm);
  return [...statements].flatMap(([, allTypes, list, path]) => {
    const from = join(file, '..', `${path}.d.ts`);
    return [...list!.matchAll(/(type )?(\w+)(?: as (\w+))?/g)].map(([, type, original, alias]) => ({
      name: alias ?? original!, original: original!, from, isTypeOnly: Boolean(allTypes ?? type),
    }));
  });
}

function rename(d: Declaration, name: string): Declaration {
  return { ...d, name, text: d.text.replaceAll(`${d.kind} ${d.name}`, `${d.kind} ${name}`) };
}

/** Finds what a name means in a file, and returns its public part. */
function find(file: string, name: string): Declaration | undefined {
  const pattern = `^(?:export )?((?:declare )?(class|interface|type|function|const) ${name}\\b.*(?:\\n[ }].*)*)`;
  const overloads = [...readFileSync(file, 'utf8').matchAll(new RegExp(pattern, 'gm'))];
  if (overloads.length === 0) {
    const imported = importsOf(file).find((other) => other.name === name);
    const found = imported && find(imported.from, imported.original);
    return found && rename(found, name);
  }
  const text = overloads.map((match) => match[1]).join('\n')
    .replace(/\n +(#private|protected |private (?!constructor)).*/g, '')
    .replace(/\n( {8,}| {4}(?=\}))/g, ' ')
    .replace(/^ {4}/gm, '  ')
    .replace(/^( {2}(?:static )?(?!constructor)\w+)((?:<.*?>)?\(.*\)): /gm, '$1: $2 => '); // methods become properties
  return { file, name, kind: overloads[0]![2]!, text };
}

const isValue = ({ kind }: Declaration) => kind === 'function' || kind === 'const';
const capitalized = (name: string) => name[0]!.toUpperCase() + name.slice(1);

function releasedName(declaration: Declaration): string {
  const prefix = isValue(declaration) ? 'released' : 'Released';
  return prefix + capitalized(declaration.name);
}

function checksOf(declaration: Declaration, isTypeOnly: boolean): string[] {
  const { name, kind, text } = declaration;
  const old = releasedName(declaration);
  if (isValue(declaration)) return [`Misfits<typeof ${name}, typeof ${old}>`];
  const checks: string[] = [];
  if (!inputs.has(name) && !name.endsWith('Options')) checks.push(`Misfits<${name}, ${old}>`);
  if (!outputs.has(name) && !name.endsWith('Events') && kind !== 'class') checks.push(`Misfits<${old}, ${name}>`);
  if (kind !== 'type') checks.push(`Exclude<keyof ${old}, keyof ${name}>`);
  if (kind === 'class' && !isTypeOnly) {
    if (text.includes('  static ')) checks.push(`Misfits<typeof ${name}, Omit<typeof ${old}, 'prototype'>>`);
    if (text.includes('  constructor(')) checks.push(`Misfits<typeof ${name}, ConstructorOf<typeof ${old}>>`);
  }
  return checks;
}

/** Returns the unexported declarations that the exported ones refer to. It inlines a type whose name is taken. */
function resolveDependencies(exported: Declaration[]): Declaration[] {
  const all = new Map(exported.map((d) => [d.name, d]));
  for (const declaration of all.values()) {
    declaration.text = declaration.text.replace(/\b[A-Z]\w*|(?<=typeof )\w+/g, (name) => {
      const found = find(declaration.file, name);
      if (found === undefined) return name;
      if (!all.has(name)) all.set(name, found);
      return all.get(name)!.file === found.file ? name : found.text.replace(/^type \w+ = (.*);$/, '($1)');
    });
  }
  return [...all.values()].slice(exported.length);
}

function wrap(line: string): string {
  if (line.length < 130) return line;
  const head = /^.{1,126}> \|(?= )|^.{1,128}[,;|](?= )/.exec(line)?.[0];
  return head === undefined ? line : `${head}\n${wrap(`   ${line.slice(head.length)}`)}`;
}

export function describeAPI(commit: string): string {
  const dir = compile(commit);
  const pkg = JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8')) as { exports: Record<string, { types?: string }> };
  const imports: string[] = [];
  const checks: string[] = [];
  const exported: Declaration[] = [];
  for (const [entry, { types }] of Object.entries(pkg.exports)) {
    if (types === undefined) continue;
    const path = join('../../src', entry, 'index.js');
    const names: string[] = [];
    for (const { name, isTypeOnly } of importsOf(join(dir, types))) {
      let declaration = find(join(dir, types), name)!;
      const namesake = exported.find((other) => other.name === name);
      if (namesake?.file === declaration.file) {
        const operator = isValue(declaration) ? 'typeof ' : '';
        checks.push(`  None<Qualified<'${name}', Misfits<${operator}${name}, ${operator}import('${path}').${name}>>>,`);
        continue;
      }
      if (namesake === undefined) {
        names.push(name);
      } else {
        // Another entry point exports something else under this name, so the Handler of ./service becomes ServiceHandler.
        declaration = rename(declaration, capitalized(basename(entry)) + name);
        names.push(`${name} as ${declaration.name}`);
      }
      exported.push(declaration);
      const misfits = checksOf(declaration, isTypeOnly);
      if (declaration.kind === 'class' && !isTypeOnly) misfits.push(`Misfits<'${name}', keyof typeof import('${path}')>`);
      checks.push(`  None<Qualified<'${declaration.name}', ${misfits.join(' | ')}>>,`);
    }
    imports.push(`import type { ${names.join(', ')} } from '${path}';`);
  }
  const dependencies = resolveDependencies(exported);
  const renamed = exported.map((d) => rename(d, releasedName(d)).text);
  const source = `// The declarations that commit ${commit} exported, without private members. releasedapi.test.ts compiles
// this file, to find where the API no longer fits them. Do not adapt them to a change; list it in tools/breaks.txt.
// Methods are written as properties, since TypeScript would otherwise accept a narrowed parameter.

/* oxlint-disable max-lines, typescript/no-explicit-any */

import type { Awareness } from 'y-protocols/awareness';
import type * as Y from 'yjs';
${imports.join('\n')}

/** The names of the members in which A does not fit B, or '' if it does not fit for another reason. */
type Misfits<A, B> = [A] extends [B] ? never : [UnfitMembers<A, B>] extends [never] ? '' : UnfitMembers<A, B>;
type UnfitMembers<A, B> = keyof { [K in keyof B & string as Pick<A, K & keyof A> extends Pick<B, K> ? never : K]: 0 };
type Qualified<Name extends string, Member> = Member extends '' ? Name : \`\${Name}.\${Member & string}\`;
type None<Breaks extends never> = Breaks;
type ConstructorOf<C extends new (...args: any) => unknown> = new (...args: ConstructorParameters<C>) => unknown;

export type Checks = [
${checks.join('\n')}
];

${renamed.join('\n')}
${dependencies.map((d) => d.text).join('\n')}
`;
  return source.split('\n').map(wrap).join('\n');
}
