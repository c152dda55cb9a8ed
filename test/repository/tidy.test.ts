/** Rules about this repository that no linter knows. */

import { execFileSync } from 'node:child_process';
import { readFileSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, normalize } from 'node:path';
import { fileURLToPath } from 'node:url';
import ts from 'typescript-6';
import { expect, test } from 'vitest';
import { oldestPeer } from '../../src/model/oldest-peer.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const files = execFileSync(
  'git',
  ['-c', 'safe.directory=*', 'ls-files', '--cached', '--others', '--exclude-standard'],
  {
    cwd: root,
    encoding: 'utf8',
  },
)
  .split('\n')
  .filter((name) => name !== '' && statSync(root + name, { throwIfNoEntry: false })?.isFile() === true);
const sources = files.filter(
  (name) => /^(src|packages\/[^/]+\/src)\/.*\.tsx?$/.test(name) && !/\.test\.ts$|\/gen\/|\/testing\//.test(name),
);

function read(name: string): string {
  return readFileSync(root + name, 'utf8');
}

function offenders(names: readonly string[], pattern: RegExp): string[] {
  return names.flatMap((name) =>
    read(name)
      .split('\n')
      .flatMap((line, at) => (pattern.test(line) ? [`${name}:${at + 1}: ${line.trim()}`] : [])),
  );
}

test('there are sources to judge', () => {
  expect(sources.length).toBeGreaterThan(100);
});

test('time and chance come through ports', () => {
  const judged = sources.filter(
    (name) => !/^src\/(lib\/real\.ts|dashboard\/page\/clock\.ts|cli\/|client\/|pki\/)|driver\/real\.ts$/.test(name),
  );
  expect(offenders(judged, /\bDate\.now\(|\bMath\.random\(|\bnew Date\(\)|\bperformance\.now\(/)).toEqual([]);
});

test('the daemon leaves no walk of a tree to Node.js, which would fill the thread pool that Raft needs', () => {
  const otherProcesses = /^src\/(cli|client|dev|node\/copy)\/|verify-backup\.ts$/;
  const judged = sources.filter((name) => !otherProcesses.test(name));
  const walk = /\brecursive: (?!false)|\b(cp|glob)(Sync)?\(/;
  const found = offenders(judged, walk).filter((line) => !/\bmkdir(Sync)?\(/.test(line));
  expect(found, 'use removeTree, or a program').toEqual([]);
});

test('every folder has its import rule', () => {
  const config = createRequire(import.meta.url)('../../.dependency-cruiser.cjs') as {
    readonly forbidden: readonly { readonly from: { readonly path?: string } }[];
  };
  const ruled = config.forbidden.flatMap(({ from }) => /^\^src\/(.+)\/$/.exec(from.path ?? '')?.[1] ?? []);
  const folders = new Set(sources.flatMap((name) => /^src\/(manager\/[^/]+(?=\/)|[^/]+(?=\/))/.exec(name)?.[1] ?? []));
  expect([...folders].filter((folder) => !ruled.includes(folder))).toEqual([]);
});

test('nothing is left for later', () => {
  expect(offenders(sources, /\b(TODO|FIXME|XXX|HACK)\b/)).toEqual([]);
});

/** Lists the lines that run fast-check with options that have no seed, neither in the call nor in a constant. */
function listUnseededLines(text: string): number[] {
  const source = ts.createSourceFile('test.ts', text, ts.ScriptTarget.Latest, true);
  const seeded = [...text.matchAll(/const (\w+) = \{ seed\b/g)].map(([, name]) => name);
  const lines: number[] = [];
  const visit = (node: ts.Node): void => {
    if (ts.isCallExpression(node) && /^fc\.(assert|check|sample)$/.test(node.expression.getText())) {
      const words = node.arguments[1]?.getText().match(/\w+/g) ?? [];
      if (!words.some((word) => word === 'seed' || seeded.includes(word)))
        lines.push(source.getLineAndCharacterOfPosition(node.getStart()).line + 1);
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  return lines;
}

test('every property has a seed, so that none fails by chance', () => {
  const users = files.filter((name) => name.endsWith('.ts') && /^import .* from 'fast-check'/m.test(read(name)));
  expect(users.flatMap((name) => listUnseededLines(read(name)).map((line) => `${name}:${line}`))).toEqual([]);
  const calls = ['const runs = { seed: 1 };', 'fc.assert(a, runs);', 'fc.assert(a);', 'fc.assert(a, { numRuns: 1 });'];
  expect(listUnseededLines(calls.join('\n'))).toEqual([3, 4]);
});

test('files stay short enough to read', () => {
  expect(sources.filter((name) => read(name).split('\n').length > 600)).toEqual([]);
});

test('a folder of src has at most 25 source files, except the shelf of tools in lib', () => {
  const folders = sources.filter((name) => name.startsWith('src/')).map((name) => dirname(name));
  const crowded = [...new Set(folders)].filter((folder) => folders.filter((one) => one === folder).length > 25);
  expect(crowded.filter((folder) => folder !== 'src/lib')).toEqual([]);
});

test('comments wrap at 100 columns', () => {
  expect(offenders(sources, /^(?=.{101})\s*(\/\/|\/\*|\* )/)).toEqual([]);
});

test('every embedded program is used, has the line that lint goes by, and loads only what every host has', () => {
  const programs = files.filter((name) => /^src\/.*\/embedded\/.*\.(sh|pl|cjs)$/.test(name));
  const used = sources.flatMap((name) => read(name).match(/(?<=\bembed\(')[^']+/g) ?? []);
  expect(used.sort()).toEqual(programs.sort());
  expect(programs.filter((name) => !/^(#!\/bin\/sh|'?use strict'?;)$/m.test(read(name)))).toEqual([]);
  // Of Perl, a host may have only Debian's perl-base.
  expect(offenders(programs, /^\s*(use|require) (?!strict;|Socket;)|require\((?!'node:)/)).toEqual([]);
});

test('no file is large', () => {
  expect(files.filter((name) => statSync(root + name).size > 400_000)).toEqual([]);
});

test('test hosts that may be up at the same time have names and addresses of their own', () => {
  const hosts = files
    .filter((name) => name.endsWith('.ts'))
    .flatMap((name) => [...read(name).matchAll(/prefix: '(\w+)', network: '([\d.]+)'/g)]);
  expect(hosts.length).toBeGreaterThan(10);
  for (const part of [1, 2]) expect(new Set(hosts.map((host) => host[part])).size).toBe(hosts.length);
});

test('no two paths differ only in case, which the disk of a Mac ignores', () => {
  const paths = new Set(
    files.flatMap((name) => name.split('/').map((_, at, parts) => parts.slice(0, at + 1).join('/'))),
  );
  expect(new Set([...paths].map((path) => path.toLowerCase())).size).toBe(paths.size);
});

test("the architecture's count of source lines is right within a tenth", () => {
  const stated = Number(/about ([\d,]+) lines/.exec(read('ARCHITECTURE.md'))?.[1]?.replaceAll(',', ''));
  const counted = sources.reduce((sum, name) => sum + read(name).split('\n').length - 1, 0);
  expect(Math.abs(stated - counted), `the source has ${counted} lines`).toBeLessThan(counted / 10);
});

test('the README stays a page', () => {
  expect(read('README.md').split('\n').length).toBeLessThanOrEqual(150);
});

/**
 * A path above the root: too many `../` for where the file lies, or one that is joined to the root
 * itself.
 */
function leadsOut(name: string, line: string): boolean {
  const paths = line.match(/(?:\.\.\/)+/g) ?? [];
  const isAbove = paths.some((path) => normalize(join(dirname(name), path)).startsWith('..'));
  return isAbove || /(?:join|resolve)\((?:projectDir|root|process\.cwd\(\)),.*['"`]\.\./.test(line);
}

test('no file leads out of the repository', () => {
  const texts = files.filter((name) => !['package-lock.json', 'test/repository/tidy.test.ts'].includes(name));
  const lines = texts.flatMap((name) =>
    read(name)
      .split('\n')
      .map((line) => ({ name, line })),
  );
  expect(lines.filter(({ name, line }) => leadsOut(name, line))).toEqual([]);
  expect(leadsOut('test/a.ts', "new URL('../../other/data', import.meta.url)")).toBe(true);
  expect(leadsOut('bench/a.ts', "resolve(projectDir, process.env['DIR'] ?? '../other')")).toBe(true);
});

test.each(['packaging/debian/preinst', 'packaging/install.sh'])('%s names no release but the oldest peer', (name) => {
  expect(new Set(read(name).match(/\b\d+\.\d+\.\d+/g))).toEqual(new Set([oldestPeer]));
});
