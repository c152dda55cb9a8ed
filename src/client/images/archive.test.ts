import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { configOf, type Files, hexOf, savedFiles, tarOf } from '../testing/archives.ts';
import { readImages } from './archive.ts';
import { openArchive } from './archive-files.ts';

async function read(content: Files | Buffer) {
  const archive = await openArchive(Readable.from(Buffer.isBuffer(content) ? content : tarOf(content)));
  onTestFinished(() => archive.close());
  return readImages(archive);
}

const oci = 'application/vnd.oci.image';
const pathOf = (content: string | Buffer) => `blobs/sha256/${hexOf(content)}`;
const blobs = (...all: (string | Buffer)[]) => Object.fromEntries(all.map((one) => [pathOf(one), one]));
const entry = (type: string, content: string | Buffer, annotations?: object) => ({
  mediaType: `${oci}.${type}`,
  digest: `sha256:${hexOf(content)}`,
  size: content.length,
  annotations,
});
const manifestOf = (config: string, ...layers: (string | Buffer)[]) =>
  JSON.stringify({
    schemaVersion: 2,
    mediaType: `${oci}.manifest.v1+json`,
    config: entry('config.v1+json', config),
    layers: layers.map((layer) => entry(Buffer.isBuffer(layer) ? 'layer.v1.tar+gzip' : 'layer.v1.tar', layer)),
  });
const indexOf = (...manifests: object[]) => JSON.stringify({ schemaVersion: 2, manifests });
const listOf = (Config: string, Layers: string[], name = 'shop/web:1') =>
  JSON.stringify([{ Config, RepoTags: [name], Layers }]);

const config = configOf(['base', 'app']);
const manifest = manifestOf(config, 'base', 'app');
const saved = savedFiles(['shop/web:1'], ['base', 'app']);
const named = { 'io.containerd.image.name': 'shop/web:1', 'org.opencontainers.image.ref.name': '1' };
const withList = {
  ...blobs(config, 'base', 'app'),
  'manifest.json': listOf(pathOf(config), ['base', 'app'].map(pathOf)),
};
const layout = {
  ...blobs(config, 'base', 'app', manifest),
  'index.json': indexOf(entry('manifest.v1+json', manifest, named)),
};
const reversed = manifestOf(config, 'app', 'base');

test.each<[string, Files | Buffer]>([
  ['Docker 20.10', saved],
  ['gzip', gzipSync(tarOf(saved))],
  ['tar of an unpacked archive', Object.fromEntries(Object.entries(saved).map(([name, one]) => [`./${name}`, one]))],
  ["Docker's classic store, with spare blobs", { ...layout, ...withList, ...blobs('spare') }],
  ['Docker 25, with an empty index', { ...withList, 'index.json': '{"manifests":null}' }],
  [
    'Docker 25, with a wrong manifest',
    { ...withList, ...blobs(reversed), 'index.json': indexOf(entry('manifest.v1+json', reversed, named)) },
  ],
  [
    'podman, with links',
    {
      'a.tar': 'base',
      'b.tar': 'app',
      'id/layer.tar': { link: '../b.tar' },
      'c.json': config,
      'manifest.json': listOf('c.json', ['a.tar', 'id/layer.tar'], 'localhost/shop/web:1'),
    },
  ],
  ['an OCI layout', layout],
])('%s gives the same name, digest and layers', async (_, files) => {
  const images = await read(files);
  expect(images).toMatchObject([{ name: 'shop/web:1', image: { digest: `sha256:${hexOf(manifest)}` } }]);
  expect(await Promise.all(images[0].image.layers.map((layer) => text(layer.read())))).toEqual(['base', 'app']);
});

test("an index of Docker's containerd store keeps its digest, and has only the complete platforms", async () => {
  const [zipped, unknown] = [gzipSync('base'), configOf([], 'unknown', 'unknown')];
  const own = [manifestOf(config, zipped, 'app'), manifestOf(unknown, 'provenance')];
  const [withoutLayers, absent] = ['arm64', 's390x'].map((name) => manifestOf(configOf([name], name), name));
  const index = indexOf(...[...own, withoutLayers, absent].map((one) => entry('manifest.v1+json', one)));
  const [{ image }] = await read({
    ...withList,
    ...blobs(zipped, unknown, 'provenance', ...own, withoutLayers, index),
    'index.json': indexOf(entry('index.v1+json', index, named)),
  });
  expect(image).toMatchObject({ digest: `sha256:${hexOf(index)}`, platforms: [{ architecture: 'amd64' }] });
  expect(image.children.map(({ body }) => String(body))).toEqual(own);
});

test('a compressed layer in the list of Docker gets its media type', async () => {
  const [{ image }] = await read({ ...saved, 'id0/layer.tar': gzipSync('base') });
  expect(String(image.body)).toBe(manifestOf(config, gzipSync('base'), 'app'));
});

test('every name counts, but a tag alone is none', async () => {
  expect(await read(savedFiles(['a:1', 'b:2'], ['x']))).toMatchObject([{ name: 'a:1' }, { name: 'b:2' }]);
  const tagged = entry('manifest.v1+json', manifest, { 'org.opencontainers.image.ref.name': 'latest' });
  expect(await read({ ...layout, 'index.json': indexOf(tagged) })).toMatchObject([{ name: undefined }]);
});

test.each<[string, Files | Buffer]>([
  ['it is empty', Buffer.alloc(0)],
  ['send a tar archive', Buffer.from('FROM nginx\n'.repeat(100))],
  ['gzip: unexpected end of file', gzipSync(tarOf(saved)).subarray(0, -20)],
  ['not with "docker export"', { 'bin/sh': { link: '/bin/busybox' }, 'etc/hostname': 'a' }],
  ['not with "docker export"', { 'manifest.json': '{"name":"a web app"}' }],
  ['id0/layer.tar is missing, or is a link that leaves', { ...saved, 'id0/layer.tar': { link: '../../outside' } }],
  ['id0/layer.tar is missing, or is a link that leaves', { ...saved, 'id0/layer.tar': { link: '/id1/layer.tar' } }],
  ['id0/layer.tar is missing', { ...saved, 'id0/layer.tar': { link: 'layer.tar' } }],
  ['id1/layer.tar is damaged', { ...saved, 'id1/layer.tar': 'other' }],
  [`${pathOf('app')} is damaged`, { ...layout, [pathOf('app')]: 'other' }],
  [`${pathOf('base')} is missing`, { ...blobs(config, manifest), 'index.json': layout['index.json'] }],
  ['manifest.json is damaged', { ...saved, 'manifest.json': '[{' }],
  ['index.json is damaged', { 'index.json': 'null' }],
])('a bad archive is refused: %s', async (reason, files) => {
  await expect(read(files)).rejects.toMatchObject({ kind: 'invalid', message: expect.stringContaining(reason) });
});

test('an archive that is cut anywhere is refused', async () => {
  const whole = tarOf({ ...layout, ...withList });
  for (let size = 256; size <= whole.length - 1024; size += 256)
    await expect(read(whole.subarray(0, size))).rejects.toThrow(/ends in the middle|its end is missing/);
});

test.each<[string, (layers: string[]) => Files]>([
  ['Docker', (layers) => savedFiles(['shop/web:1'], layers)],
  [
    'an OCI layout',
    (layers) => {
      const own = manifestOf(configOf(layers), ...layers);
      return {
        ...blobs(configOf(layers), ...layers, own),
        'index.json': indexOf(entry('manifest.v1+json', own, named)),
      };
    },
  ],
])('an archive of %s with too many layers is refused before any upload, and names the limit', async (_, make) => {
  const layers = Array.from({ length: 257 }, (_, at) => `layer ${at}`);
  await expect(read(make(layers))).rejects.toThrow('the image has 257 layers, and at most 256 are supported: join');
  expect((await read(make(layers.slice(1))))[0].image.layers).toHaveLength(256);
});
