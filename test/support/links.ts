/** Checks the relative links of pages, in the repository or in an unpacked package. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { proseOf } from './markdown.ts';

function read(root: string, name: string): string {
  return readFileSync(join(root, name), 'utf8');
}

function anchorsOf(page: string): readonly string[] {
  const headings = [...proseOf(page).matchAll(/^#+ (.*)$/gm)];
  return headings.map(([, text = '']) =>
    text
      .toLowerCase()
      .replace(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  );
}

export function findDeadLinks(root: string, name: string, page = read(root, name)): readonly string[] {
  const links = [...proseOf(page).matchAll(/\]\((?!\w+:)([^)]+)\)/g)].map(([, link = '']) => link);
  return links.filter((link) => {
    const [path = '', anchor] = link.split('#');
    const target = path === '' ? name : join(dirname(name), path);
    return !existsSync(join(root, target)) || (anchor !== undefined && !anchorsOf(read(root, target)).includes(anchor));
  });
}

export function findDeadLinksBelow(root: string): readonly string[] {
  return readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .flatMap((name) => findDeadLinks(root, name).map((link) => `${name}: ${link}`));
}
