/** The upgrade from 0.9.0 unmounts no kept volume, in the states that 0.9.0 has stored wrongly. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { buildImage, busyboxFiles, pushImage } from '../../fixtures/images.ts';
import { beCalm, formCluster, nodeTable } from '../cluster.ts';
import { type Host, Hosts, hangMs, until } from '../hosts.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from '../previous-version.ts';

type Client = Pick<Host, 'ok'>;

const release = commitOf['0.9.0'];
let hosts: Hosts;
let previous: string;

/** Makes an image with the `VOLUME` /d, which has these files. */
function makeImage(files: object) {
  const idle = { file: "#!/bin/sh\ntrap 'exit 0' TERM\nsleep 1d &\nwait\n", mode: 0o755 };
  return buildImage({
    files: { ...busyboxFiles(), '/bin/idle': idle, ...files },
    config: { Cmd: ['idle'], Volumes: { '/d': {} } },
  });
}

async function deploy(client: Client, services: Record<string, { image: string; replicas?: number }>, round = '') {
  const file = join(hosts.dir, 'compose.yaml');
  const entries = Object.entries(services).map(([key, { image, replicas = 1 }]) => [
    key,
    { image, environment: { round }, deploy: { replicas, update_config: { monitor: '1s' } } },
  ]);
  writeFileSync(file, JSON.stringify({ services: Object.fromEntries(entries) }));
  await client.ok(['stack', 'deploy', '--detach=false', '-c', file, 'app']);
}

const sh = (client: Client, task: string, script: string) => client.ok(['exec', task, 'sh', '-c', script]);
const eventually = <T>(read: () => Promise<T>) =>
  expect.poll(() => read().catch(String), { timeout: hangMs, interval: 300 });

describe.skipIf(!hasPreviousCommit(release))('kept volumes of 0.9.0 on real hosts', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'kup', network: '10.210.78', count: 2 });
    hosts.mirrors = [await hosts.startRegistry()];
    previous = await previousProgram(release);
    await pushImage(hosts.mirrors[0], 'library/site:1', makeImage({}));
    for (const tag of [1, 2])
      await pushImage(hosts.mirrors[0], `library/seeded:${tag}`, makeImage({ '/d/seed': { file: `seed ${tag}\n` } }));
    for (const host of hosts.hosts) await host.startEngine(process.execPath, [previous, 'daemon', ...host.daemonFlags]);
    await formCluster(hosts, 1);
    await hosts.host(1).ok(beCalm);
  });
  afterAll(() => hosts?.down());

  test('each task reads the files that it wrote, after the upgrade and after the next deploy', async () => {
    const manager = hosts.host(1);
    const old = connectPrevious(previous, manager);
    const listKept = () => old.ok(['volume', 'ls', '--format', '{{.KeptFor}}']);
    const [site, seeded] = [{ image: 'site:1' }, { image: 'seeded:1' }];
    const others = { plain: site, scaled: { ...site, replicas: 2 } };
    const rolledBack = ['back', 'stopped', 'none'];
    const withImage = (one: typeof site) => Object.fromEntries(rolledBack.map((key) => [key, one]));
    await deploy(old, { ...others, ...withImage(seeded) });
    await deploy(old, { ...others, ...withImage({ image: 'seeded:2' }) });
    const keys = ['plain', 'scaled', ...rolledBack];
    for (const task of [...keys.map((key) => `app_${key}.1`), 'app_scaled.2'])
      await sh(old, task, 'echo one > /d/notes');
    for (const key of rolledBack) await eventually(listKept).toContain(`app_${key} at /d`);
    // 0.9.0 runs the first image on the volumes that the second has filled.
    for (const key of rolledBack) await old.ok(['service', 'rollback', `app_${key}`]);
    await old.ok(['service', 'scale', 'app_scaled=1']);
    await eventually(listKept).toContain('app_scaled at /d');
    for (const key of keys) await sh(old, `app_${key}`, 'echo two >> /d/notes');
    await old.ok(['service', 'stop', 'app_stopped']);
    await old.ok(['service', 'scale', 'app_none=0']);

    for (const host of hosts.hosts) await host.stop();
    for (const host of hosts.hosts.toReversed()) await host.start();
    await until(
      'all are ready',
      async () => (await nodeTable(manager)).every(({ status }) => status === 'Ready') || undefined,
    );
    const expectNotes = async () => {
      for (const key of keys)
        await eventually(() => sh(manager, `app_${key}`, `echo ${key}; cat /d/notes`)).toBe(`${key}\none\ntwo\n`);
    };
    await manager.ok(['service', 'start', 'app_stopped']);
    await manager.ok(['service', 'scale', 'app_none=1']);
    await expectNotes();
    await deploy(manager, { plain: site, scaled: site, ...withImage(seeded) }, 'next');
    await expectNotes();
  });
});
