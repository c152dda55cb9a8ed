/** The stack files of the apps, as objects that a step can edit as a user would. */
import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { projectDir } from '../e2e/hosts.ts';

/** Those with a client of their own. `postgres` only serves other stacks. */
export const stackNames = ['orders', 'blog', 'etcd'] as const;
export type AppName = (typeof stackNames)[number];
/** `old-postgres` is that stack as 0.4.0 had it, and `updated-postgres` has another date. */
export type StackName = AppName | 'postgres' | 'old-postgres' | 'updated-postgres';

export interface StackService {
  build: { target: string };
  environment?: Record<string, string>;
  depends_on?: Record<string, unknown>;
  deploy?: Record<string, unknown>;
  [key: string]: unknown;
}

export interface StackFile {
  services: Record<string, StackService>;
}

export type Edit = (file: StackFile) => void;

export function folderOf(stack: StackName): string {
  if (stack === 'updated-postgres') return copyWithNewDate();
  return stack === 'old-postgres' ? unpack('09dd4e66', 'postgres') : join(projectDir, 'stacks', stack);
}

/** Copies `postgres`, edits it as its page says for a minor update, and gives the folder. */
function copyWithNewDate(): string {
  const folder = join(projectDir, '.cache/stacks/updated-postgres');
  const file = join(folder, 'Dockerfile');
  cpSync(folderOf('postgres'), folder, { recursive: true });
  writeFileSync(file, readFileSync(file, 'utf8').replace(/(?<=UPDATED=).*/, '2100-01-01'));
  return folder;
}

/** Unpacks a release's stack from git, and gives its folder. */
function unpack(commit: string, stack: string): string {
  const folder = join(projectDir, '.cache/stacks', commit, stack);
  if (existsSync(folder)) return folder;
  const input = execFileSync('git', [
    '-c',
    'safe.directory=*',
    '-C',
    projectDir,
    'archive',
    `${commit}:stacks/${stack}`,
  ]);
  mkdirSync(folder, { recursive: true });
  execFileSync('tar', ['-xC', folder], { input });
  return folder;
}

export function readStack(stack: StackName): StackFile {
  const file = parse(readFileSync(join(folderOf(stack), 'compose.yaml'), 'utf8'), { merge: true });
  // Services that share an anchor must not share an object.
  return JSON.parse(JSON.stringify(file));
}

export function release(name: string): Edit {
  return ({ services }) => {
    for (const { environment } of Object.values(services)) if (environment !== undefined) environment['RELEASE'] = name;
  };
}

/** Sets keys of one service. */
export function change(service: string, keys: Partial<StackService>): Edit {
  return ({ services }) => void Object.assign(services[service], keys);
}

/** Its clients still find it by the old name. */
export function rename(from: string, to: string): Edit {
  return ({ services }) => {
    services[to] = { ...services[from], networks: { default: { aliases: [from] } } };
    delete services[from];
    for (const { depends_on: needs = {} } of Object.values(services)) {
      if (from in needs) needs[to] = needs[from];
      delete needs[from];
    }
  };
}
