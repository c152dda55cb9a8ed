/** Keeps the links of pages working in a package, which has only a part of the repository. Pure. */
import { dirname, join, relative } from 'node:path';

type Contents = Readonly<Record<string, string | Buffer>>;

/** Its groups are the text and the relative path. */
const linkPattern = /!?\[([^[\]]*)\]\((?!\w+:)([^)#]+)[^)]*\)/g;

/**
 * Points each link to its target among `files`, which may have moved below `folder`. A link without
 * a target there becomes text that names the file.
 */
export function relinkPages(files: Contents, folder = '.'): Contents {
  const paths = Object.keys(files);
  const isPacked = (target: string): boolean => paths.some((path) => `${path}/`.startsWith(join(target, '/')));
  const relink = (page: string): string =>
    String(files[page]).replace(linkPattern, (link: string, text: string, path: string) => {
      const target = join(dirname(page), path);
      if (isPacked(target)) return link;
      const moved = join(folder, target);
      if (!isPacked(moved)) return `${text} (\`${target}\` in the repository)`;
      return link.replace(`](${path}`, `](${relative(dirname(page), moved)}`);
    });
  const pages = paths.filter((path) => path.endsWith('.md'));
  return { ...files, ...Object.fromEntries(pages.map((page) => [page, relink(page)])) };
}
