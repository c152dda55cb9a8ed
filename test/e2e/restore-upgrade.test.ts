/** Restores in a cluster that 10407aa5 has made, while some of its managers are dead. The tests build on each other. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { BackupSite } from './backup-site.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { type Host, Hosts, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { hasPreviousCommit, previousProgram, releases } from './previous-version.ts';

let site: BackupSite;
let asked: Host;

const host = (index: number) => site.hosts.host(index);
const ok = (line: string) => asked.ok(line.split(' '));
const eventually = <T>(read: () => T) => expect.poll(read, { interval: 300 });
const rows = () => readFileSync(join(asked.dir, 'data/worker/volumes/data/_data/rows'), 'utf8');
const write = (row: string) => asked.ok(['exec', 'db.1', 'sh', '-c', `echo ${row} >> /d/rows`]);

describe.skipIf(!hasPreviousCommit(releases[3]))('a cluster of 10407aa5', () => {
  beforeAll(async () => {
    const hosts = await Hosts.up({ prefix: 'tsru', network: '10.204.63', count: 4 });
    site = new BackupSite(hosts, { restic: 'this system', storage: 'a local folder' }, undefined);
    const [previous] = await Promise.all([previousProgram(releases[3]), serveLocalImages(hosts)]);
    for (const one of hosts.hosts.slice(0, 3))
      await site.start(one, () => one.startEngine(process.execPath, [previous, 'daemon', ...one.daemonFlags]));
    await formCluster(hosts, 3, 3);
    asked = host(1);
    await ok(`secret create offsite ${site.envFile()}`);
    // A restored cluster waits this long for the old nodes.
    await ok('update --backup-to offsite --node-grace 30s');
    for (const name of ['n2', 'n3']) await ok(`node update --availability pause ${name}`);
    const mount = '--mount source=data,target=/d,volume-label=team=shop';
    await ok(`service create --name db --stop-grace-period 0s --update-monitor 1s ${mount} busybox sleep 1d`);
    await write('saved');
    await ok('backups run');
    await asked.ok(beCalm);
    await write('later');
  });
  afterAll(() => site?.down());

  test('that is upgraded in the middle of a restore starts its services again', async () => {
    site.hook('restic', 'case "$*" in *dump*) hold; esac');
    const restore = asked.cli(['volume', 'restore', '--force', 'data']);
    await site.untilHeld();
    expect(await running(asked, 'db')).toEqual([]);
    await Promise.all([host(1).stop(), host(2).stop(), host(3).powerOff()]);
    site.unhook();
    for (const index of [1, 2]) await site.start(host(index));
    expect((await restore).code).toBe(1);
    await eventually(() => running(asked, 'db')).toMatchObject([{ node: 'n1' }]);
    expect(rows()).toBe('saved\nlater\n');
  });

  test('restores a volume while a manager of that release is dead', async () => {
    await ok('volume restore --force data');
    expect(rows()).toBe('saved\n');
  });

  test('comes back from its backup on one new host, with no node rm first, and the volume has its labels', async () => {
    for (const index of [1, 2]) await host(index).powerOff();
    asked = host(4);
    await site.start(asked);
    await ok(`restore --from ${site.envFile()}`);
    await ok('volume restore --all');
    expect([rows(), await running(asked, 'db')]).toMatchObject(['saved\n', [{ node: 'n4' }]]);
    const labels = await until('its labels', () => ok('volume inspect --format {{.Labels.team}} data'));
    expect(labels.trim()).toBe('shop');
  });
});
