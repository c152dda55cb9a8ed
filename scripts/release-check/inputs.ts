/**
 * Finds the files on which the result of a part depends. Every file counts, except the code of
 * tests and the pages that the part's own code does not name.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Part } from './parts.ts';

/** A word that ends like the name of code or of a page, also a computed one such as `docs/${page}.md`. */
const namePattern = /[\w./${}-]*\.(?:tsx?|md)\b/g;
const commentLine = /^\s*(?:\/\/|\/?\*).*/gm;

function isTest(file: string): boolean {
  return file.endsWith('.test.ts');
}

function isPage(file: string): boolean {
  return file.startsWith('design/') || (file.endsWith('.md') && !file.startsWith('stacks/'));
}

function isCodeOfTests(file: string): boolean {
  return isTest(file) || /^(test|bench|packages\/[^/]+\/(test|bench|tools)|scripts\/release-check)\/.*\.ts$/.test(file);
}

/**
 * Lists the files that a name in `source` may mean. In a computed name, only what stands before and
 * after the variables is certain, so `docs/${page}.md` means the whole manual.
 */
function listNamed(name: string, source: string, files: ReadonlySet<string>): readonly string[] {
  const [first = '', ...rest] = name.split(/\$?\{|\}/);
  if (rest.length === 0) return [join(dirname(source), name), join(name)].filter((file) => files.has(file));
  // A match that begins within a variable, as at `root}/docs/a.md`, has no certain start.
  const start = name.includes('${') && !/^[^{]*\}/.test(name) ? first : '';
  const starts = [start, join(dirname(source), start)];
  const end = (rest.at(-1) ?? name).replace(/^\//, '');
  return [...files].filter((file) => file.endsWith(end) && starts.some((one) => file.startsWith(one)));
}

/** Lists the entries, and all that they import or name, directly or not. */
function listReached(root: string, entries: readonly string[], files: ReadonlySet<string>): ReadonlySet<string> {
  const reached = new Set(entries);
  for (const source of reached) {
    // The product imports no test, and names pages only in its messages.
    if (!source.endsWith('.ts') || /^(src|packages)\//.test(source) || !existsSync(join(root, source))) continue;
    const names = readFileSync(join(root, source), 'utf8').replace(commentLine, '').match(namePattern) ?? [];
    // Lists of tests name files that other parts run, and the packaging copies pages that only the tests of packages read.
    const followed = names.filter((name) => !isTest(name) && !(isPage(name) && source.startsWith('scripts/')));
    for (const file of followed.flatMap((name) => listNamed(name, source, files))) if (!isTest(file)) reached.add(file);
  }
  return reached;
}

/** Picks those of the tree's `files` whose change voids the part's pass. */
export function listInputs(root: string, { entries, paths }: Part, files: readonly string[]): readonly string[] {
  if (entries === undefined) return files;
  const reached = listReached(root, entries, new Set(files));
  const isInPaths = (file: string): boolean => paths?.some((path) => `${file}/`.startsWith(`${path}/`)) ?? true;
  return files.filter((file) => reached.has(file) || (!isPage(file) && !isCodeOfTests(file) && isInPaths(file)));
}
