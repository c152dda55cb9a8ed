/** What git knows of a project's folders. */
import { execFile } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { invalid, messageOf } from '../../../lib/errors.ts';
import { codeOf } from '../../../lib/user-file.ts';
import type { World } from '../../context.ts';

/**
 * Finds the top of the checkout that holds `folder`. In a submodule or a worktree, `.git` is a
 * file.
 */
export function checkoutOf(folder: string): string | undefined {
  const git = join(folder, '.git');
  if (statSync(git, { throwIfNoEntry: false })?.isFile() || existsSync(join(git, 'objects'))) return folder;
  return dirname(folder) === folder ? undefined : checkoutOf(dirname(folder));
}

const selections = {
  tracked: ['--cached'],
  submodules: ['--stage'],
  ignored: ['--others', '--ignored', '--exclude-standard', '--directory'],
};

/**
 * Lists the absolute paths of one of git's `selections` of the files in `folder`.
 * Errors: `invalid` if git fails, because without its answer ignored keys would be uploaded.
 */
export async function gitFiles(
  folder: string,
  which: keyof typeof selections,
  env: World['env'],
): Promise<readonly string[]> {
  if (checkoutOf(folder) === undefined) return [];
  const stdout = await runGit(folder, ['ls-files', '-z', ...selections[which]], env).catch((error: unknown) => {
    const why = codeOf(error) === 'ENOENT' ? 'install git' : messageOf(error).trim();
    throw invalid(`is in a checkout, and git must say which of its files are ignored: ${why}`);
  });
  // A line of `--stage` begins with the mode, which is 160000 for a submodule.
  const nameIn = (line: string) => (which === 'submodules' ? /^160000 [^\t]*\t(.*)/s.exec(line)?.[1] : line);
  return stdout
    .split('\0')
    .map(nameIn)
    .flatMap((name) => (name ? resolve(folder, name) : []));
}

/**
 * Reads the commit that is checked out, with `-dirty` if `folder` has changed or new files.
 * Undefined if git cannot tell: a build needs no git.
 */
export async function readCommit(folder: string, env: World['env']): Promise<string | undefined> {
  try {
    if (checkoutOf(folder) === undefined) return undefined;
    const hash = await runGit(folder, ['rev-parse', '--verify', 'HEAD'], env);
    const changes = await runGit(folder, ['--no-optional-locks', 'status', '--porcelain', '-unormal', '.'], env);
    return `${hash.trim()}${changes === '' ? '' : '-dirty'}`;
  } catch {
    return undefined;
  }
}

export function hashOf(commit: string): string {
  return commit.replace(/-dirty$/, '');
}

/** Whether the checkout of one of these folders knows that `older` came before `newer`. */
export async function isAncestor(
  folders: readonly string[],
  older: string,
  newer: string,
  env: World['env'],
): Promise<boolean> {
  if (hashOf(older) === hashOf(newer)) return false;
  for (const checkout of listCheckouts(folders))
    if (await askOfCommits(checkout, ['merge-base', '--is-ancestor'], [older, newer], env)) return true;
  return false;
}

/**
 * Whether the checkout that has the commit `own` lacks the commit `other`. The answer is false for
 * a shallow checkout, as in CI, which cannot tell.
 */
export async function lacksCommit(
  folders: readonly string[],
  other: string,
  own: string,
  env: World['env'],
): Promise<boolean> {
  for (const checkout of listCheckouts(folders)) {
    if (!(await askOfCommits(checkout, ['cat-file', '-e'], [own], env))) continue;
    const shallow = await runGit(checkout, ['rev-parse', '--is-shallow-repository'], env).catch(() => '');
    return shallow.trim() === 'false' && !(await askOfCommits(checkout, ['cat-file', '-e'], [other], env));
  }
  return false;
}

/**
 * Lists the absolute paths of the files that differ between two commits. Undefined if the checkout
 * that holds `folder` lacks one of them.
 */
export async function listChangedFiles(
  folder: string,
  commits: readonly [string, string],
  env: World['env'],
): Promise<readonly string[] | undefined> {
  const checkout = checkoutOf(folder);
  if (checkout === undefined) return undefined;
  const names = await readOfCommits(checkout, ['diff-tree', '-r', '-z', '--name-only'], commits, env);
  return names?.split('\0').flatMap((name) => (name ? resolve(checkout, name) : []));
}

function listCheckouts(folders: readonly string[]): ReadonlySet<string> {
  return new Set(folders.filter((folder) => existsSync(`${folder}/.`)).flatMap((folder) => checkoutOf(folder) ?? []));
}

/** Whether git succeeds with `args` and these commits. */
async function askOfCommits(...question: Parameters<typeof readOfCommits>): Promise<boolean> {
  return (await readOfCommits(...question)) !== undefined;
}

/**
 * Returns what git prints for `args` and these commits, or undefined if it fails. The commits come
 * from the cluster, so only plain hashes are passed, which git cannot mistake for options.
 */
async function readOfCommits(
  folder: string,
  args: readonly string[],
  commits: readonly string[],
  env: World['env'],
): Promise<string | undefined> {
  const hashes = commits.map(hashOf);
  if (!hashes.every((hash) => /^[0-9a-f]+$/.test(hash))) return undefined;
  return runGit(folder, [...args, ...hashes], env).catch(() => undefined);
}

async function runGit(folder: string, args: readonly string[], env: World['env']): Promise<string> {
  // In a git hook these variables are set, and are relative to another folder.
  const { GIT_DIR: _, GIT_WORK_TREE: __, GIT_INDEX_FILE: ___, ...rest } = env;
  const options = { cwd: folder, env: rest, timeout: 60_000, maxBuffer: 2 ** 26 };
  return (await promisify(execFile)('git', args, options)).stdout;
}
