/** The env files of a build's context, and which of them are private. */
import { opendir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { World } from '../../context.ts';
import { gitFiles } from './git.ts';

/** How many entries of a context are examined. Those nearest to its top come first. */
const entriesMax = 20_000;
/** The folders of tools and libraries, whose env files are not the user's. */
const foreignFolder = /^(\..*|node_modules|vendor|venv)$/;

/** Whether the name is that of a template, which people copy to get their own env file. */
export function isTemplateName(name: string): boolean {
  return /\.(example|sample|template|dist)$/.test(name);
}

/** Finds the files `.env` and `.env.*` in a folder and below it. */
export async function findEnvFiles(context: string): Promise<readonly string[]> {
  const [folders, found]: [string[], string[]] = [[context], []];
  let count = 0;
  for (const folder of folders) {
    // The builder reports what cannot be read.
    for await (const entry of await opendir(folder).catch(() => [])) {
      if (++count > entriesMax) return found.sort();
      const { name } = entry;
      if (entry.isDirectory() && !foreignFolder.test(name)) folders.push(join(folder, name));
      if (!entry.isDirectory() && /^\.env(\.|$)/.test(name) && !isTemplateName(name)) found.push(join(folder, name));
    }
  }
  return found.sort();
}

/**
 * Whether an env file sets a variable, and git does not track it. A tracked file is as public as
 * the code. A build needs no git, so a file counts as untracked if git cannot tell.
 */
export async function isPrivateEnvFile(path: string, env: World['env']): Promise<boolean> {
  const text = await readFile(path, 'utf8').catch(() => '');
  if (!/^[^#\n]*[=:]/m.test(text)) return false;
  const tracked = await gitFiles(dirname(path), 'tracked', env).catch((): readonly string[] => []);
  return !tracked.includes(path);
}
