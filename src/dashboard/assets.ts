/** The built files of the page. They are read once, so no request ever names a path on disk. */
import { readdir, readFile } from 'node:fs/promises';
import { extname, join } from 'node:path';
import { ClusterError } from '../lib/errors.ts';
import { installedPath } from '../lib/installation.ts';

export interface Asset {
  readonly type: string;
  readonly text: string;
}

const types: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
};

/**
 * Reads the page's files, and returns them by URL path. Errors: `failed_precondition` when the page
 * is not built.
 */
export async function readAssets(): Promise<ReadonlyMap<string, Asset>> {
  const dir = installedPath('dist/page');
  const names = await readdir(dir).catch((cause: unknown) => {
    throw new ClusterError('failed_precondition', `the dashboard's page is missing in ${dir}: run "npm run build"`, {
      cause,
    });
  });
  const assets = new Map<string, Asset>();
  for (const name of names) {
    const asset = { type: types[extname(name)] ?? 'text/plain', text: await readFile(join(dir, name), 'utf8') };
    assets.set(name === 'index.html' ? '/' : `/${name}`, asset);
  }
  return assets;
}

/**
 * Returns the page's Content-Security-Policy. `nonce` admits the style sheets that xterm.js writes
 * while it runs.
 */
export function contentPolicy(nonce: string): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    `style-src 'self' 'nonce-${nonce}'`,
    "connect-src 'self'",
    "img-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; ');
}
