/** What a backup, a restore and a rehearsal print is true, and their commands work as printed. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { lacks } from '../support/ability.ts';
import { BackupSite } from './backup-site.ts';
import { beCalm, formCluster, postponeBackups } from './cluster.ts';
import { Hosts, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let site: BackupSite;

const host = (index: number) => site.hosts.host(index);
const ok = (line: string) => host(1).ok(line.split(' '));
const folder = (name: string) => join(site.hosts.dir, name);
const write = (row: string) => host(1).ok(['exec', 'app.1', 'sh', '-c', `echo ${row} >/d/rows`]);
const rows = () => ok('exec reader.1 cat /d/rows');

async function follow(commands: string | undefined, on = host(1)): Promise<void> {
  expect(commands).toContain('tscluster');
  const script = `tscluster() { ${process.execPath} ${tscluster} "$@"; }\n${commands}`;
  const { code, stderr } = await on.run('sh', ['-ec', script]);
  expect(code, `${commands}\n${stderr}`).toBe(0);
}

const wayBackIn = (output: string) => output.match(/^ +tscluster .*/gm)?.join('\n');

describe.skipIf(lacks('restic'))('two services with one volume', () => {
  beforeAll(async () => {
    const hosts = await Hosts.up({ prefix: 'tsrw', network: '10.204.64', count: 3 });
    site = new BackupSite(hosts, { restic: 'this system', storage: 'a local folder' }, undefined);
    await serveLocalImages(hosts);
    for (const one of hosts.hosts) await site.start(one);
    await formCluster(hosts, 1, 2);
    await host(1).ok(beCalm);
    await ok(`secret create offsite ${site.envFile()}`);
    await host(1).ok(postponeBackups);
    await ok('update --backup-to offsite');
    await ok('node update --availability pause n2');
    for (const name of ['share', 'copy']) mkdirSync(folder(name));
    const volume = 'source=data,target=/d,volume-label=tscluster.backup=live';
    const create = `service create --stop-grace-period 0s --update-monitor 100ms --mount ${volume}`;
    await ok(`${create} --mount type=bind,source=${folder('share')},target=/share --name app busybox sleep 1d`);
    await ok(`${create},readonly --name reader busybox sleep 1d`);
    await ok('node update --availability active n2');
    await write('saved');
    await ok('exec app.1 dd if=/dev/urandom of=/d/big bs=1M count=1');
  });
  afterAll(() => site?.down());

  test('a live backup and a live export warn of a file that changes while it is read', async () => {
    site.hook('tar', '$real "$@" | { dd bs=10k count=1 status=none; echo more >>big; cat; }; exit');
    onTestFinished(() => site.unhook());
    for (const line of ['backups run', `volume export --live data -o ${folder('data.tar')}`])
      expect(await host(1).cli(line.split(' '))).toMatchObject({
        code: 0,
        stderr: expect.stringContaining('WARNING: 1 file changed or vanished while volume "data" was read'),
      });
    expect((await host(1).cli(['backups', 'ls'])).stderr).toContain('incomplete or missing: 1 in backup');
  });

  test('the printed way back returns the replaced files, also after a second restore and a prune', async () => {
    await write('today');
    const output = await ok('volume restore --force data');
    await ok('volume restore --force data');
    await ok('volume prune --force');
    expect(await rows()).toBe('saved\n');
    await follow(wayBackIn(output));
    expect(await rows()).toBe('today\n');
  });

  test('the printed way back returns the files that a restore has left on another node', async () => {
    const output = await ok('volume restore --force --node n2 data');
    expect(await rows()).toBe('saved\n');
    await follow(wayBackIn(output));
    expect(await rows()).toBe('today\n');
  });

  test('a restore under a new name leaves the tasks alone, and backups rm erases only that volume', async () => {
    await ok('exec app.1 touch /tmp/same-container');
    await ok('volume restore --as scratch data');
    const mount = '--mount source=scratch,target=/d';
    await ok(`service create --stop-grace-period 0s --update-monitor 100ms ${mount} --name look busybox sleep 1d`);
    expect([await ok('exec look.1 cat /d/rows'), await rows()]).toEqual(['saved\n', 'today\n']);
    await ok('exec app.1 rm /tmp/same-container');
    await ok('backups run');
    await ok('service rm look');
    await until('the volume is free', () => ok('volume rm scratch'));
    await ok('backups rm --force scratch');
    expect((await site.byHand('restic snapshots --json')).stdout).not.toContain('scratch');
    expect(await ok('backups check')).toMatch(/read data.*is whole/s);
    await ok('backups run');
  });

  test('a rehearsal cannot write to a folder of the real cluster, and says how to use a copy', async () => {
    const spare = host(3);
    writeFileSync(folder('share/upload'), '');
    const { stderr } = await spare.cli(['restore', '--from', site.envFile(), '--rehearse']);
    expect((await spare.cli(['backups', 'rm', '--force', 'data'])).stderr).toContain('is a rehearsal');
    await spare.ok(['volume', 'restore', '--all']);
    await spare.ok(['service', 'start', 'app']);
    expect((await spare.cli(['exec', 'app.1', 'rm', '-f', '/share/upload'])).stderr).toContain('Read-only');
    await follow(/app can only read .*: (tscluster .*)/.exec(stderr)?.[1].replace('COPY', folder('copy')), spare);
    await spare.ok(['exec', 'app.1', 'touch', '/share/trial']);
    expect([readdirSync(folder('share')), readdirSync(folder('copy'))]).toEqual([['upload'], ['trial']]);
  });

  test('a backup that fails at a path of over 4,096 bytes leaves no copy, and the volume can be removed', async () => {
    const flags = '--constraint node.hostname==n1 --stop-grace-period 0s --update-monitor 100ms';
    await ok(`service create ${flags} --mount source=deep,target=/d --name deep busybox sleep 1d`);
    const deepen = `cd /d; mkdir a; for i in $(seq 30); do mkdir b; mv a b/${'x'.repeat(200)}; mv b a; done`;
    await host(1).ok(['exec', 'deep.1', 'sh', '-ec', deepen]);
    expect((await host(1).cli(['backups', 'run'])).stderr).toContain('cannot save deep');
    const volumes = join(host(1).dir, 'data/worker/volumes');
    await expect.poll(() => readdirSync(join(volumes, '.imports'))).toEqual([]);
    await ok('service rm deep');
    await until('the volume is free', () => ok('volume rm deep'));
    expect(readdirSync(volumes)).not.toContain('deep');
  });
});
