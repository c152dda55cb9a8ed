/** Small archives in the forms that builders write. test/e2e/own-images.test.ts has real ones. */
import { createHash } from 'node:crypto';
import { padding, tarHeader } from '../../lib/tar.ts';

export type Files = Readonly<Record<string, string | Buffer | { readonly link: string }>>;

export const hexOf = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');

export function tarOf(files: Files): Buffer {
  const parts = Object.entries(files).flatMap(([name, content]) => {
    const common = { name, mode: 0o644, uid: 0, gid: 0, modifiedAt: 0, major: 0, minor: 0 };
    if (typeof content === 'object' && 'link' in content)
      return [tarHeader({ ...common, type: 'link', size: 0, target: content.link })];
    const bytes = Buffer.from(content);
    return [tarHeader({ ...common, type: 'file', size: bytes.length, target: '' }), bytes, padding(bytes.length)];
  });
  return Buffer.concat([...parts, Buffer.alloc(1024)]);
}

type Layers = readonly (string | Buffer)[];

export function configOf(layers: Layers, architecture = 'amd64', os = 'linux'): string {
  return JSON.stringify({ architecture, os, rootfs: { diff_ids: layers.map((one) => `sha256:${hexOf(one)}`) } });
}

/** Builds the files of an image as Docker 20.10 saves it. */
export function savedFiles(names: readonly string[] | null, layers: Layers, architecture?: string): Files {
  const config = configOf(layers, architecture);
  const files = Object.fromEntries(layers.map((layer, at) => [`id${at}/layer.tar`, layer]));
  const listed = { Config: `${hexOf(config)}.json`, RepoTags: names, Layers: Object.keys(files) };
  return { ...files, [listed.Config]: config, 'manifest.json': JSON.stringify([listed]) };
}
