/** Restores in a cluster that 0.2.0 has made, while some of its managers are dead. The tests build on each other. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { BackupSite } from '../backup-site.ts';
import { beCalm, containers, formCluster, postponeBackups, running } from '../cluster.ts';
import { type Host, Hosts, must, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from '../previous-version.ts';

let site: BackupSite;
let asked: Host;
let old: Pick<Host, 'cli' | 'ok'>;
let savedFiles: string;

const host = (index: number) => site.hosts.host(index);
const ok = (line: string) => asked.ok(line.split(' '));
const eventually = <T>(read: () => T) => expect.poll(read, { interval: 300 });
const rows = () => readFileSync(join(asked.dir, 'data/worker/volumes/data/_data/rows'), 'utf8');
const write = (row: string) => asked.ok(['exec', 'db.1', 'sh', '-c', `echo ${row} >> /d/rows`]);

const variedFiles = `cd /d; mkdir -m 700 sub; head -c 3000000 /dev/urandom > sub/big; chown 70:71 sub/big
ln sub/big hard; ln -s sub/big soft; truncate -s 5000000 holes; touch -t 200102030405 holes; chmod 4750 holes`;
const listing = 'cd /d; stat -c "%N %a %u %g %h %s %Y" rows sub/big hard soft holes; md5sum rows sub/big holes';
const describeFiles = () => asked.ok(['exec', 'db.1', 'sh', '-ec', listing]);

/** Runs a script in the only container. On today's Node.js, the daemon of 0.2.0 answers no `exec`. */
async function runInOld(script: string): Promise<string> {
  const [pid] = (await containers(site.hosts, asked)).values();
  return must('nsenter', [`--mount=/proc/${pid}/ns/mnt`, '/bin/sh', '-ec', `PATH=/bin; ${script}`]);
}

describe.skipIf(!hasPreviousCommit(commitOf['0.2.0']))('a cluster of 0.2.0', () => {
  beforeAll(async () => {
    const hosts = await Hosts.up({ prefix: 'tsru', network: '10.204.63', count: 4 });
    site = new BackupSite(hosts, { restic: 'this system', storage: 'a local folder' }, undefined);
    const [previous] = await Promise.all([previousProgram(commitOf['0.2.0']), serveLocalImages(hosts)]);
    for (const one of hosts.hosts.slice(0, 3))
      await site.start(one, () => one.startEngine(process.execPath, [previous, 'daemon', ...one.daemonFlags]));
    await formCluster(hosts, 3, 3);
    asked = host(1);
    old = connectPrevious(previous, asked);
    const runOld = (line: string) => old.ok(line.split(' '));
    await runOld(`secret create offsite ${site.envFile()}`);
    await old.ok(postponeBackups);
    // A restored cluster waits this long for the old nodes.
    await runOld('update --backup-to offsite --node-grace 30s');
    for (const name of ['n2', 'n3']) await runOld(`node update --availability pause ${name}`);
    const mount = '--mount source=data,target=/d,volume-label=team=shop';
    await runOld(`service create --name db --stop-grace-period 0s --update-monitor 1s ${mount} busybox sleep 1d`);
    await runInOld(`echo saved >/d/rows; ${variedFiles}`);
    savedFiles = await runInOld(listing);
    await runOld('backups run');
    await old.ok(beCalm);
    await runInOld('echo later >>/d/rows');
  });
  afterAll(() => site?.down());

  test('that is upgraded in the middle of a restore starts its services again', async () => {
    site.hook('restic', 'case "$*" in *dump*) hold; esac');
    const restore = old.cli(['volume', 'restore', '--force', 'data']);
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
    expect(await describeFiles()).toBe(savedFiles);
  });

  test('goes on in the same repository, whose old backup still restores after a prune', async () => {
    const old = (await ok('backups ls -q')).trim();
    expect(await ok('backups check')).toContain(`backup ${old} is whole`);
    await ok('backups resume');
    await write('new');
    const cluster = (await ok('info --format {{.Swarm.Cluster.ID}}')).trim();
    await site.byHand(`echo cut | restic backup --stdin --host tscluster-${cluster} --tag tscluster=1,run=cut`);
    expect(await ok('backups run')).toMatch(/removed 1 old snapshot\n.* is complete/);
    expect(await ok('backups ls -q')).toMatch(new RegExp(`^\\w+\\n${old}\\n$`));
    await ok(`volume restore --force --at ${old} data`);
    expect(await describeFiles()).toBe(savedFiles);
    await ok('volume restore --force data');
    expect(rows()).toBe('saved\nnew\n');
    expect(await site.byHand('restic check --read-data')).toMatchObject({ code: 0 });
  });
});
