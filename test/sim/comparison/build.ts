/** A release or this tree, ready to play lists. It remembers how each list has ended. */
import { type ChildProcess, execFileSync, fork } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { build, type Plugin } from 'esbuild';
import { writeAtomically } from '../../../src/lib/atomic-file.ts';
import { installedPath } from '../../../src/lib/installation.ts';
import type { Ending, List } from './list.ts';
import type { Played } from './player.ts';

const projectDir = installedPath('');
/** Two levels below the root of a tree, since `installedPath` goes by the place of the bundle. */
const cacheFolder = '.cache/comparison';
/** Both builds have the same user and the same surroundings. */
const playerFiles = [
  'comparison/process.ts',
  'comparison/player.ts',
  'comparison/visitor.ts',
  'comparison/list.ts',
  'releases/rig.ts',
  'releases/patient-shell.ts',
  'releases/outside-vitest.ts',
];
/** A process keeps the worlds that it has played in memory. */
const listsPerProcess = 100;
const keptMs = 24 * 3_600_000;

function hash(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16);
}

function runGit(...args: readonly string[]): Buffer {
  return execFileSync('git', ['-c', 'safe.directory=*', '-C', projectDir, ...args], { maxBuffer: 2 ** 30 });
}

/** Unpacks a commit with its own simulator and raft-ts, adds today's player, and returns its root. */
async function unpackCommit(name: string): Promise<string> {
  const commit = `${runGit('rev-parse', '--verify', `${name}^{commit}`)}`.trim();
  const root = join(projectDir, cacheFolder, commit);
  if (!existsSync(root)) {
    mkdirSync(join(projectDir, cacheFolder), { recursive: true });
    const draft = mkdtempSync(`${root}-`);
    execFileSync('tar', ['-xC', draft], {
      input: runGit('archive', commit, 'package.json', 'src', 'packages', 'test'),
    });
    mkdirSync(join(draft, 'node_modules'));
    symlinkSync('../packages/raft-ts', join(draft, 'node_modules/raft-ts'));
    renameSync(draft, root);
  }
  // Another run may be bundling these files just now.
  for (const file of playerFiles) {
    const text = readFileSync(join(projectDir, 'test/sim', file), 'utf8');
    await writeAtomically(join(root, 'test/sim', file), text, { durable: false, shared: true });
  }
  return root;
}

/** Bundles the player with the sources of the tree at `root`. Of the npm packages, only raft-ts is inside. */
async function bundlePlayer(root: string): Promise<string> {
  const resolvePackages: Plugin = {
    name: 'packages',
    setup({ onResolve }) {
      onResolve({ filter: /^vitest$/ }, () => ({ path: join(root, 'test/sim/releases/outside-vitest.ts') }));
      onResolve({ filter: /\/node_modules\/vitest\// }, () => ({ path: 'vitest', external: true }));
      onResolve({ filter: /^[^./]/ }, ({ path }) => (path.startsWith('raft-ts') ? undefined : { external: true }));
    },
  };
  const { outputFiles } = await build({
    entryPoints: ['./test/sim/comparison/process.ts'],
    absWorkingDir: root,
    platform: 'node',
    format: 'esm',
    conditions: ['source'],
    // A commit has no file of these settings, and would otherwise be compiled by other ones.
    tsconfigRaw: {},
    bundle: true,
    write: false,
    plugins: [resolvePackages],
  });
  return outputFiles[0].text;
}

/** Removes the bundles and endings of other builds than `key`. Another run may still use the recent ones. */
function removeStale(folder: string, key: string): void {
  const others = readdirSync(folder).filter((name) => name.startsWith('player-') && !name.includes(key));
  for (const path of others.map((name) => join(folder, name)))
    if (Date.now() - statSync(path).mtimeMs > keptMs) rmSync(path);
}

/** Reads the endings by the hashes of their lists. A killed run may have left half a line. */
function readEndings(path: string): Map<string, Ending> {
  const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n') : [];
  return new Map(lines.filter((line) => line.endsWith('}]')).map((line) => JSON.parse(line)));
}

export class Build {
  /** The path of the bundle and of its endings, without their extensions. */
  readonly #stem: string;
  readonly #endings: Map<string, Ending>;
  #process: ChildProcess | undefined;
  #playedCount = 0;

  /** Prepares a commit, or without one the files of this tree as they are. */
  static async prepare(commit?: string): Promise<Build> {
    const root = commit === undefined ? projectDir : await unpackCommit(commit);
    const bundle = await bundlePlayer(root);
    const [folder, key] = [join(root, cacheFolder), hash(bundle + readFileSync(installedPath('package-lock.json')))];
    mkdirSync(folder, { recursive: true });
    removeStale(folder, key);
    const stem = join(folder, `player-${key}`);
    if (!existsSync(`${stem}.mjs`)) await writeAtomically(`${stem}.mjs`, bundle, { durable: false, shared: true });
    return new Build(stem);
  }

  private constructor(stem: string) {
    this.#stem = stem;
    this.#endings = readEndings(`${stem}.jsonl`);
  }

  /** Returns how the list ends. It is played only if this build has never played it. */
  async findEnding(list: List): Promise<Ending> {
    const key = hash(JSON.stringify(list));
    if (!this.#endings.has(key)) {
      const { ending } = await this.play(list);
      this.#endings.set(key, ending);
      appendFileSync(`${this.#stem}.jsonl`, `\n${JSON.stringify([key, ending])}`);
    }
    return this.#endings.get(key);
  }

  /** Plays one list at a time. Errors: the process has died, and has printed why. */
  play(list: List): Promise<Played> {
    if (++this.#playedCount % listsPerProcess === 0) this.close();
    this.#process ??= fork(`${this.#stem}.mjs`, { execArgv: ['--max-semi-space-size=64'] });
    const child = this.#process;
    return new Promise((resolve, reject) => {
      const fail = () => reject(new Error(`${this.#stem}.mjs has died in the list with the timing ${list.timing}`));
      child.once('exit', fail);
      child.once('message', (played: Played) => (child.off('exit', fail), resolve(played)));
      child.send(list);
    });
  }

  close(): void {
    if (this.#process?.connected) this.#process.disconnect();
    this.#process = undefined;
  }
}
