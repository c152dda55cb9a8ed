/** The requests of a real HAProxy, on their way into files and out again. */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { silentLog } from '../../../src/lib/log.ts';
import { realClock } from '../../../src/lib/real.ts';
import { PastFolder } from '../../../src/worker/logs/past/folder.ts';
import { Rig } from '../proxy-rig.ts';

async function startRecording() {
  const rig = await Rig.up();
  const measureDisk = async () => ({ freeBytes: 1e10, totalBytes: 1e10 });
  const clock = { ...realClock, monotonic: () => rig.clock.monotonic() };
  const folder = new PastFolder({ directory: join(rig.stateDir, 'past'), clock, log: silentLog, measureDisk });
  await folder.open();
  onTestFinished(() => folder.close());
  const start = () => {
    rig.startDaemon(undefined, folder);
    return rig.apply([rig.site('a.test')]);
  };
  await start();
  const listPaths = () =>
    folder.listGroups().flatMap((group) => folder.list(group).map(({ name }) => folder.getPath(name)));
  const readAll = () =>
    listPaths()
      .map((path) => readFileSync(path, 'utf8'))
      .join('');
  const awaitStored = (text: string) =>
    expect.poll(() => rig.tick().then(() => readAll().includes(text)), { interval: 500 }).toBe(true);
  const store = (path: string) => rig.ask(`https://a.test${path}`).then(() => awaitStored(`"${path}"`));
  const find = async (query = {}) =>
    (await rig.part.log({ since: 1, host: 'a.test', ...query })).requests.map(({ path }) => path);
  return { rig, folder, start, listPaths, readAll, awaitStored, store, find };
}

test('a request belongs to the service that had its route, also on a shared or a moved host', async () => {
  const { rig, store, find } = await startRecording();
  const [bank, idle] = [
    { serviceId: 'bank', path: '/bank' },
    { serviceId: 'idle', path: '/idle' },
  ];
  await rig.apply([rig.site('a.test', {}, bank, idle)], { web: [1], bank: [2] });
  for (const path of ['/before', '/bank/account', '/%62ank/spelt', '/bank/../refused', '/idle/down'])
    await rig.ask(`https://a.test${path}`);
  await rig.ask('http://a.test/bank/redirected');
  await rig.apply([rig.site('a.test', { serviceId: 'bank' })], { bank: [2] });
  await store('/after');
  const expectOwners = async () => {
    const findOf = async (serviceId: string) => (await find({ serviceIds: [serviceId] })).sort();
    expect(await findOf('web')).toEqual(['/before']);
    expect(await findOf('bank')).toEqual(['/%62ank/spelt', '/after', '/bank/account', '/bank/redirected']);
    expect(await findOf('idle')).toEqual(['/idle/down']);
    expect(await find()).toContain('/bank/../refused');
  };
  await expectOwners();
  // Without HAProxy, only the files answer.
  await rig.apply([]);
  await expectOwners();
});

test('each request is found once, after a new daemon, damaged lines and a new HAProxy', async () => {
  const { rig, start, listPaths, readAll, store, find } = await startRecording();
  await rig.ask('https://a.test/first;session=secret?token=secret', { headers: { cookie: 'secret' } });
  await store('/500');
  await rig.part.close();
  for (const path of listPaths()) appendFileSync(path, '{"status":200,"host":"a.test"}\n{"at":17');
  await rig.ask('https://a.test/unwatched');
  await start();
  await store('/watched');
  const [old] = await rig.pids();
  rig.install('exec haproxy "$@" # upgraded');
  await rig.sync();
  await store('/new');
  await expect.poll(() => rig.tick().then(() => rig.pids()), { interval: 200 }).not.toContain(old);
  expect((await find()).sort()).toEqual(['/500', '/first', '/new', '/unwatched', '/watched']);
  expect(await find({ status: '5xx' })).toEqual(['/500']);
  expect(await find({ until: 2 })).toEqual([]);
  expect(readAll()).not.toContain('secret');
});

test('while the disk hangs the proxy serves, and an answer says where it is cut', async () => {
  const { rig, folder, store, find } = await startRecording();
  await store('/before');
  const disk = Promise.withResolvers<void>();
  const append = folder.append.bind(folder);
  vi.spyOn(folder, 'append').mockImplementation((...args) => disk.promise.then(() => append(...args)));
  await rig.ask('https://a.test/during');
  await rig.overrunRing();
  expect(await rig.part.log({})).toMatchObject({
    requests: { length: 1_000 },
    isUnfinished: true,
    cutAt: expect.any(Number),
  });
  disk.resolve();
  await store('/after');
  expect(await find()).toEqual(['/before', '/during', '/after']);
});

test('what the ring drops without a daemon is declared, and failures are not among it', async () => {
  const { rig, start, store, awaitStored, find } = await startRecording();
  await store('/before');
  await rig.part.close();
  const since = Date.now();
  for (const path of ['/lost', '/500']) await rig.ask(`https://a.test${path}`);
  await rig.overrunRing();
  await start();
  await store('/after');
  await awaitStored('/500');
  expect(await find()).toEqual(['/before', '/500', '/after']);
  expect((await rig.part.log({ since })).wholeSince).toBeGreaterThan(since);
  expect((await rig.part.log({ since, status: '5xx' })).wholeSince).toBeLessThan(since);
});
