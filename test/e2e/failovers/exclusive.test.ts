/** What a node prevents and shows by itself: second writers, privileges, anonymous volumes. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { leaseMs } from '../../../src/model/lease.ts';
import { buildImage, busyboxFiles, pushImage } from '../../fixtures/images.ts';
import { beCalm, beQuick, containers, formCluster, running, taskTable } from '../cluster.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

let hosts: Hosts;
let manager: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsex', network: '10.188.0', count: 3 });
  manager = hosts.host(1);
  await serveLocalImages(hosts);
  await hosts.host(2).start(['--allow', 'pid,privileged']);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
});
afterAll(() => hosts?.down());

const idle = ['--stop-grace-period', '1s', 'busybox', 'sleep', '1000'];
const on = ({ name }: Host) => ['--constraint', `node.hostname==${name}`];
const create = (name: string, flags: readonly string[]) => manager.ok(['service', 'create', '--name', name, ...flags]);
const untilError = (service: string, pattern: RegExp) =>
  until(`the error of ${service}`, async () =>
    (await taskTable(manager, service)).find(({ error }) => pattern.test(error)),
  );

test('a node applies --allow to exec, and to tasks that ran before its daemon started', async () => {
  const host = hosts.host(2);
  await create('spy', [...on(host), '--pid', 'host', ...idle]);
  await create('plain', [...on(host), ...idle]);
  const [plain] = await running(manager, 'plain');
  const exec = (...flags: string[]) => manager.cli(['exec', ...flags, 'plain', 'true']);
  expect(await exec('--privileged')).toMatchObject({ code: 0 });
  await host.stop();
  await host.start();
  await untilError('spy', /the owner of this node does not allow: pid/);
  expect([...(await containers(hosts, host)).keys()]).toEqual([plain?.id]);
  const { code, stdout, stderr } = await exec('--privileged');
  expect(stdout + stderr).toContain('the owner of this node does not allow: privileged');
  expect([code === 0, (await exec()).code]).toEqual([false, 0]);
  await manager.ok(['service', 'rm', 'spy', 'plain']);
});

test('anonymous volumes are listed and inspected, and go with their task unless they are written', async () => {
  const config = { Volumes: { '/var/lib/pg/data': {} } };
  await pushImage(hosts.mirrors[0] ?? '', 'library/pg:latest', buildImage({ files: busyboxFiles(), config }));
  const mounts = ['--mount', 'source=pg,target=/var/lib/pg', '--mount', 'target=/cache'];
  await create('pg', [...mounts, '--stop-grace-period', '0s', '--update-monitor', '100ms', 'pg', 'sleep', '1000']);
  const { id } = await until('it runs', async () => (await running(manager, 'pg'))[0]);
  const format = '{{range .Mounts}}{{.Name}}:{{.Destination}} {{end}}';
  expect((await manager.ok(['inspect', '--format', format, 'pg.1'])).trim()).toBe(
    `pg:/var/lib/pg ${id}-1:/cache ${id}-2:/var/lib/pg/data`,
  );
  const listed = async () => (await manager.ok(['volume', 'ls', '-q'])).split('\n').filter(Boolean).sort();
  await manager.ok(['volume', 'prune', '--force']);
  expect((await manager.cli(['volume', 'rm', `${id}-2`])).stderr).toContain('volume is in use');
  expect(await listed()).toEqual([`${id}-1`, `${id}-2`, 'pg'].sort());
  await manager.ok(['exec', 'pg', 'sh', '-c', 'echo row | tee /cache/note > /var/lib/pg/data/note']);
  await manager.ok(['service', 'restart', 'pg']);
  expect(await manager.ok(['exec', 'pg', 'sh', '-c', 'ls /cache; cat /var/lib/pg/data/note'])).toBe('row\n');
  await manager.ok(['service', 'rm', 'pg']);
  await expect.poll(listed).toEqual([`${id}-2`, 'pg'].sort());
});

test('an exclusive task outlives a restart of its daemon, and ends before its successor if its node is cut off or its daemon frozen', async () => {
  const [cut, frozen] = [hosts.host(2), hosts.host(3)];
  const shared = join(hosts.dir, 'shared');
  mkdirSync(shared);
  /** Who wrote to the service's file, without repetitions. */
  const writers = ({ name }: Host) =>
    readFileSync(join(shared, name), 'utf8')
      .split('\n')
      .filter((line, at, lines) => line !== '' && line !== lines[at - 1]);
  const script = 'trap "echo stopped >>$0; exit" TERM; while echo $NODE >>$0; do sleep 0.2; done';
  const flags = [
    '--exclusive',
    '--mount',
    `type=bind,source=${shared},target=/shared`,
    '--env',
    'NODE={{.Node.Hostname}}',
  ];
  for (const host of [cut, frozen]) {
    writeFileSync(join(shared, host.name), '');
    const command = ['--stop-grace-period', '3s', 'busybox', 'sh', '-c', script, `/shared/${host.name}`];
    await create(host.name, [...on(host), ...flags, ...command]);
    await manager.ok(['service', 'update', '-d', '--constraint-rm', `node.hostname==${host.name}`, host.name]);
  }

  const before = await containers(hosts, frozen);
  await frozen.stop('SIGKILL');
  await frozen.start();
  await sleep(leaseMs + 4_000);
  expect(await containers(hosts, frozen)).toEqual(before);

  await manager.ok(beQuick);
  await cut.cut();
  process.kill(frozen.pid ?? expect.fail(), 'SIGSTOP');
  await until(
    'the successors',
    async () => [cut, frozen].every((host) => writers(host).includes(manager.name)) || undefined,
  );
  await manager.ok(beCalm);
  await cut.heal();
  process.kill(frozen.pid ?? expect.fail(), 'SIGCONT');
  for (const { name } of [cut, frozen]) await untilError(name, /lease expired/);
  expect(writers(cut)).toEqual([cut.name, 'stopped', manager.name]);
  expect(writers(frozen)).toEqual([frozen.name, manager.name]);
});
