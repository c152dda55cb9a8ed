import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon } from '../testing/fake-daemon.ts';

test('image ls shows origin and copies', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  const kept = (origin: string, ...holders: string[]) => ({ kept: { origin, holders, managers: 3 } });
  const common = { digest: 'sha256:1', hostname: 'n1', storedAt: 0, sizeBytes: 1, neededBy: [] };
  const kinds = [kept('pushed'), kept('pulled', 'n1', 'n2'), { usedAt: 0 }, {}];
  const images = kinds.map((kind, at) => ({ ...common, ...kind, name: `app:${at}` }));
  daemon.on('GET', '/tscluster/images', () => ({ images, totalBytes: 0, warnings: [] }));
  const { stdout } = await daemon.run(['image', 'ls', '--format', '{{.Origin}},{{.Copies}}']);
  expect(stdout).toBe('pushed,lost\npulled,2/3\npulled,\nimported,\n');
});

test('image ls passes its filters on', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  daemon.on('GET', '/tscluster/images', () => ({ images: [], totalBytes: 0, warnings: [] }));
  expect((await daemon.run(['image', 'ls', '-f', 'label=a=b'])).code).toBe(0);
  expect(daemon.requests[0]?.query).toEqual({ filters: '{"label":{"a=b":true}}' });
});

test('a terminal gets one row for each image, with its tag and what runs it, and a pipe one for each node', async () => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  const nameOf = (digit: string) => `shop/web:latest@sha256:${digit.repeat(64)}`;
  const images = [...'abc'].flatMap((digit, at) =>
    ['n1', 'n2', 'n3'].slice(at === 2 ? 2 : 0).map((node) => ({
      name: `docker.io/${nameOf(digit)}`,
      digest: `sha256:${digit.repeat(64)}`,
      nodeId: node,
      hostname: node,
      storedAt: Date.parse(`2025-12-2${at}`),
      usedAt: 0,
      sizeBytes: 52e6,
      neededBy: at === 0 ? [] : ['shop_web'],
      kept: { origin: 'pushed', holders: ['n1'], managers: 1 },
      ...(digit !== 'c' && { hasLostTag: true }),
    })),
  );
  const task = (digit: string, State: string) => ({
    ServiceID: 's',
    NodeID: 'n1',
    Spec: { ContainerSpec: { Image: nameOf(digit) } },
    Status: { State },
  });
  daemon
    .on('GET', '/tscluster/images', () => ({ images, totalBytes: 0, warnings: [] }))
    .on('GET', '/tasks', () => [task('b', 'running'), task('c', 'failed')])
    .on('GET', '/services', () => [{ ID: 's', Spec: { Name: 'shop_web' } }]);
  const show = async (...flags: string[]) => {
    let shown = '';
    const screen = { isTTY: true, columns: 80, write: (part) => (shown += part) };
    await daemon.run(['image', 'ls', ...flags], { stdout: screen });
    return shown;
  };
  expect(await show()).toMatchInlineSnapshot(`
    "REPOSITORY  TAG           IMAGE ID      RUN BY    SIZE  NODES  COPIES  NEEDED BY
    shop/web    latest        cccccccccccc            52MB  1      1/1     shop_web
    shop/web    (was latest)  bbbbbbbbbbbb  shop_web  52MB  3      1/1     shop_web
    shop/web    (was latest)  aaaaaaaaaaaa            52MB  3      1/1
    (no room for PULLED, ORIGIN: add --format table)
    "
  `);
  const { stdout } = await daemon.run(['image', 'ls']);
  expect(stdout.match(/^shop\/web +latest +\w{12} +n\d /gm)).toHaveLength(1);
  expect(stdout.match(/^shop\/web +<none> +\w{12} +n\d /gm)).toHaveLength(6);
  expect(await show('--format', 'table')).toBe(stdout);
  expect(await show('-q')).toBe('aaaaaaaaaaaa\nbbbbbbbbbbbb\ncccccccccccc\n');
  for (const { kept } of images) Object.assign(kept, { commit: '12345678'.repeat(5) });
  expect(await show()).toMatch(/IMAGE ID +COMMIT .*\n.* cccccccccccc +12345678 /);
});
