/** The npm packages, made from a repository that has the files of this checkout and no build. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { writeFiles } from '../../scripts/package/tree.ts';
import { installedPath, versionNumber } from '../../src/lib/installation.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { execute, until } from '../e2e/hosts.ts';
import { findDeadLinksBelow } from '../support/links.ts';
import { blocksOf } from '../support/markdown.ts';
import { isAll } from '../support/tier.ts';

const dir = mkdtempSync(join(tmpdir(), 'npm-'));
const clone = join(dir, 'clone');
const packed = join(dir, `tscluster-${versionNumber}.tgz`);
/** A `PATH` without dpkg and GNU's tools. npm runs each script with `sh`. */
const bare = join(dir, 'bare');
const env = { ...process.env, NODE_OPTIONS: '', TMPDIR: dir, NODE_COMPILE_CACHE: join(dir, 'cache') };
const example = blocksOf(readFileSync(installedPath('docs/reference/client.md'), 'utf8')).find(
  ({ kind }) => kind === 'js',
);

async function ok(folder: string, line: string): Promise<string> {
  const { code, stdout, stderr } = await execute('sh', ['-ec', `cd "$0"; ${line}`, folder], {
    env,
    timeoutMs: 1_800_000,
  });
  expect(code, `${line}\n${stdout}${stderr}`).toBe(0);
  return stdout;
}

/** Starts a command that runs until the test ends, and returns the first match in its output. */
function started(program: string, args: readonly string[], pattern: RegExp): Promise<string> {
  const child = spawn(program, args, { env: { ...env, HOME: dir, XDG_RUNTIME_DIR: dir }, cwd: dir });
  const ended = once(child, 'close');
  onTestFinished(async () => void (child.kill(), await ended));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
  return until(args.join(' '), async () => pattern.exec(output)?.[0] ?? (child.exitCode === null ? undefined : output));
}

beforeAll(async () => {
  const names = await ok(installedPath(''), `git -c 'safe.directory=*' ls-files -co --exclude-standard`);
  for (const name of names.trim().split('\n'))
    if (existsSync(installedPath(name))) cpSync(installedPath(name), join(clone, name));
  await ok(clone, 'git init; git add .; git -c user.name=test -c user.email= commit --no-gpg-sign -qm all');
  // Installing the tools is costly, and the git URL proves it.
  symlinkSync(installedPath('node_modules'), join(clone, 'node_modules'));
  mkdirSync(bare);
  for (const name of ['node', 'npm', 'git', 'sh']) symlinkSync(findProgram(name), join(bare, name));
  writeFiles(clone, { 'docs/.DS_Store': '' });
  await ok(clone, `PATH=${bare} npm pack --pack-destination ..`);
});
afterAll(() => rmSync(dir, { recursive: true }));

test('the package is small, also unpacked', () => {
  expect(gunzipSync(readFileSync(packed)).length).toBeLessThan(5e6);
});

async function expectAsPacked(file: string): Promise<void> {
  const list = (path: string) => ok(dir, `tar -tzf ${path} | grep -v '/$' | sort`);
  expect(await list(file)).toBe(await list(packed));
  expect(JSON.parse(await ok(dir, `tar -xzOf ${file} package/package.json`))).not.toHaveProperty('scripts');
}

test('that of a release has the same files, working links, and no scripts', async () => {
  const write = `import('./scripts/package/formats.ts').then(({ writeNpmPackage }) => writeNpmPackage(0, 'dist'))`;
  await ok(clone, `node -C source -e "${write}"`);
  await expectAsPacked(join(clone, `dist/tscluster-${versionNumber}.tgz`));
  await ok(dir, `tar -xzf clone/dist/tscluster-${versionNumber}.tgz`);
  expect(findDeadLinksBelow(join(dir, 'package'))).toEqual([]);
  expect(readFileSync(join(dir, 'package/README.md'), 'utf8')).toContain('[The manual](dist/npm/docs/README.md)');
});

if (isAll)
  test('npm run package needs only Node.js, npm and git', async () => {
    // Otherwise it would install into this checkout's node_modules.
    utimesSync(join(clone, 'package-lock.json'), 0, 0);
    symlinkSync(installedPath('.cache'), join(clone, '.cache'));
    await ok(clone, `PATH=${bare} npm run package -- --arch amd64 --fast`);
    await expectAsPacked(join(clone, `release/tscluster-${versionNumber}.tgz`));
    const checked = await ok(join(clone, 'release'), 'sha256sum --check SHA256SUMS');
    expect(checked.match(/: OK$/gm)).toHaveLength(5);
  });

test.each([
  ['file', `--offline ${packed}`],
  ...(isAll ? [['git', `--prefer-offline --allow-git=all git+file://${clone}`]] : []),
])('npm install -g from %s gives a cluster, its client, the dashboard and the library', async (name, source) => {
  const [tscluster, lib] = [join(dir, name, 'bin/tscluster'), join(dir, name, 'lib')];
  await ok(dir, `npm install -g --prefix ${name} ${source}`);
  expect(readdirSync(join(lib, 'node_modules/tscluster'))).toEqual([
    'LICENSE',
    'README.md',
    'bin',
    'dist',
    'package.json',
  ]);
  expect(readdirSync(join(lib, 'node_modules/tscluster/dist/npm/stacks'))).toContain('backup.yml');
  expect(readdirSync(join(lib, 'node_modules/tscluster/dist/npm/docs'))).toContain('install.md');
  expect(await ok(lib, 'cat node_modules/tscluster/dist/npm/program/licenses.txt')).toContain('Copyright 2008 Google');
  const commit = (await ok(clone, 'git rev-parse HEAD')).slice(0, 8);
  expect(await ok(dir, `${tscluster} --version`)).toBe(`tscluster version ${versionNumber}+${commit}\n`);

  const host = await started(tscluster, ['dev'], /unix:\S+(?=\s)/);
  await ok(dir, `${tscluster} -H ${host} service create --replicas 3 nginx`);
  expect(await ok(dir, `${tscluster} -H ${host} service ls --format {{.Replicas}}`)).toBe('3/3\n');
  const page = await started(tscluster, ['-H', host, 'dashboard'], /http:\S+\/(?=#)/);
  expect((await fetch(`${page}main.js`)).status).toBe(200);
  writeFiles(lib, { 'example.mjs': example?.text ?? '' });
  expect(await ok(lib, `TSCLUSTER_HOST=${host} node example.mjs`)).toContain('cache\n');
});

test('on Windows the command says in one line to use WSL', async () => {
  const windows = 'data:text/javascript,Object.defineProperty(process, "platform", { value: "win32" })';
  const result = await execute(process.execPath, ['--import', windows, join(clone, 'bin/tscluster'), '--version']);
  expect(result).toEqual({ code: 1, stdout: '', stderr: expect.stringMatching(/^.* WSL .*\n$/) });
});

test('the library has types', async () => {
  const project = join(dir, 'typed');
  writeFiles(project, { 'example.mts': `${example?.text}// @ts-expect-error\nclient.services.create({ Name: 1 });` });
  await ok(project, `npm install --offline --prefix . ${packed}`);
  const flags = `--noEmit --strict --module nodenext --lib es2023 --types node --typeRoots ${clone}/node_modules/@types`;
  expect(await ok(project, `${clone}/node_modules/typescript/bin/tsc ${flags} example.mts`)).toBe('');
});

test('raft-ts is built when it is packed, and loads alone', async () => {
  await ok(clone, 'npm pack -w raft-ts --pack-destination ..');
  await ok(dir, 'npm install --offline --prefix raft ./raft-ts-*.tgz');
  expect(await ok(join(dir, 'raft'), `node -e "import('raft-ts').then(console.log)"`)).toContain('RaftNode');
});
