import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { catchRefusal, damageBytes, damageDocument, holds, writeJson } from '../../../test/support/properties.ts';
import { ClusterError } from '../../lib/errors.ts';
import {
  choosePlatform,
  declaredType,
  indexTypes,
  manifestTypes,
  parseImageConfig,
  parseManifest,
} from './manifest.ts';

const toBody = (document: unknown) => Buffer.from(writeJson(document));
const damage = (documents: fc.Arbitrary<object>) =>
  fc.oneof(
    { arbitrary: damageDocument(documents).map(toBody), weight: 4 },
    { arbitrary: damageBytes(documents.map(toBody)), weight: 1 },
  );
const isText = (value: unknown) => typeof value === 'string';

const digests = fc.nat().map((number) => `sha256:${number.toString(16).padStart(64, 'f')}`);
const descriptor = { mediaType: fc.string(), digest: digests, size: fc.maxSafeNat() };
const platforms = fc.record({
  os: fc.constantFrom('linux', 'linux', 'windows', 'unknown'),
  architecture: fc.constantFrom('amd64', 'arm64', 'arm', '386', 'constructor'),
  variant: fc.constantFrom('', '', 'v2', 'v6', 'v7', 'v8', 'v8.2', 'x'),
});
const images = fc.record({
  schemaVersion: fc.constant(2),
  mediaType: fc.constantFrom(...manifestTypes),
  config: fc.record(descriptor),
  layers: fc.array(fc.record(descriptor), { maxLength: 3 }),
});
const indexes = fc.record({
  mediaType: fc.constantFrom(...indexTypes),
  manifests: fc.array(fc.record({ ...descriptor, platform: platforms }), { maxLength: 4 }),
});
const manifests = fc.oneof(images, indexes);

holds(
  'a manifest comes back, with its type in the body, in the header or nowhere',
  fc.tuple(manifests, fc.constantFrom('body', 'header', 'nowhere')),
  ([{ mediaType, ...document }, place]) => {
    const body = toBody(place === 'body' ? { mediaType, ...document } : document);
    const { config, layers, manifests: entries } = document;
    expect(parseManifest(body, place === 'header' ? mediaType : '')).toEqual(
      entries === undefined ? { kind: 'image', config, layers } : { kind: 'index', entries },
    );
  },
  100,
);

holds(
  'a damaged manifest is refused, or has only digests and sizes that can be fetched',
  damage(manifests),
  async (body) => {
    const manifest = await catchRefusal(['failed_precondition', 'unimplemented'], () => parseManifest(body, ''));
    if (manifest instanceof ClusterError) return;
    expect(declaredType(body, manifest)).toBeTypeOf('string');
    for (const { mediaType, digest, size, platform } of manifest.entries ?? [manifest.config, ...manifest.layers]) {
      expect(digest).toMatch(/^sha256:[\da-f]{64}$/);
      expect(Number.isSafeInteger(size) && size >= 0, `size ${size}`).toBe(true);
      expect([mediaType, ...Object.values(platform ?? {})].every(isText)).toBe(true);
    }
  },
  1000,
);

const hosts = fc.constantFrom(
  ...['amd64/', 'arm64/v8', 'arm/v7'].map((name) => {
    const [architecture, variant] = name.split('/');
    return { os: 'linux', architecture, variant };
  }),
);

holds(
  "the host's own platform is chosen wherever it stands, and never another system",
  fc.tuple(indexes, hosts),
  async ([{ manifests: entries }, host]) => {
    const own = { mediaType: '', digest: '', size: 0, platform: host };
    const { architecture, variant } = choosePlatform([...entries, own], host).platform;
    expect([architecture, variant || host.variant]).toEqual([host.architecture, host.variant]);
    const other = await catchRefusal(['failed_precondition'], () => choosePlatform(entries, host));
    expect(other.platform?.os ?? 'linux').toBe('linux');
  },
);

const words = fc.array(fc.string(), { maxLength: 2 });
const keys = fc.oneof(fc.string(), fc.constantFrom('__proto__', 'constructor'));
const numberNames = ['Interval', 'Timeout', 'StartPeriod', 'StartInterval', 'Retries'];
const configs = fc.record({
  os: fc.string(),
  architecture: fc.string(),
  variant: fc.string(),
  rootfs: fc.record({ diff_ids: fc.array(digests, { maxLength: 2 }) }),
  config: fc.record({
    ...{ Entrypoint: words, Cmd: words, Env: words, Shell: words },
    ...{ WorkingDir: fc.string(), User: fc.string(), StopSignal: fc.string() },
    Volumes: fc.dictionary(keys, fc.constant({}), { maxKeys: 2 }),
    ExposedPorts: fc.dictionary(keys, fc.constant({}), { maxKeys: 2 }),
    Labels: fc.dictionary(keys, fc.string(), { maxKeys: 2 }),
    Healthcheck: fc.record({ Test: words, ...Object.fromEntries(numberNames.map((name) => [name, fc.maxSafeNat()])) }),
  }),
});

holds(
  "an image's config comes back",
  configs,
  (document) => {
    const { config, rootfs, ...platform } = document;
    const { labels, ...read } = parseImageConfig(toBody(document));
    expect(Object.entries(labels)).toEqual(Object.entries(config.Labels));
    expect(read).toEqual({
      ...platform,
      ...{ entrypoint: config.Entrypoint, command: config.Cmd, env: config.Env, shell: config.Shell },
      ...{ workingDir: config.WorkingDir, user: config.User, stopSignal: config.StopSignal },
      volumes: Object.keys(config.Volumes).sort(),
      exposedPorts: Object.keys(config.ExposedPorts),
      healthcheck: config.Healthcheck,
      diffIds: rootfs.diff_ids,
    });
  },
  100,
);

holds(
  'a damaged config is refused, or has texts and whole numbers where they belong',
  damage(configs),
  async (body) => {
    const config = await catchRefusal(['failed_precondition'], () => parseImageConfig(body));
    if (config instanceof ClusterError) return;
    const { os, architecture, variant, workingDir, user, stopSignal, labels, healthcheck, ...lists } = config;
    const { Test = [], ...numbers } = healthcheck ?? {};
    const listed = [Test, ...Object.values(lists)].flatMap((list) => list.map((word) => word));
    const texts = [os, architecture, variant, workingDir, user, stopSignal, ...Object.values(labels), ...listed];
    expect(texts.filter((value) => !isText(value))).toEqual([]);
    expect(Object.values(numbers).filter((number) => !Number.isInteger(number) || number < 0)).toEqual([]);
  },
  1000,
);

test.each(['-1', '0.5', '1e999'])('a health check with the number %s has the default there', (number) => {
  const body = Buffer.from(`{"config":{"Healthcheck":{"Retries":${number},"Interval":${number}}}}`);
  expect(parseImageConfig(body).healthcheck).toMatchObject({ Retries: 0, Interval: 0 });
});
