/** Retention in a repository that 0.6.0 has begun, with previews before and after. The tests build on each other. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { busyboxImage, pushImage } from '../../fixtures/images.ts';
import { BackupSite, pushTo } from '../backup-site.ts';
import { beCalm, formCluster, postponeBackups } from '../cluster.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from '../previous-version.ts';

const dayMs = 86_400_000;
let site: BackupSite;
let asked: Host;
/** The command line of the release that the daemon has. */
let client: Pick<Host, 'ok'>;
const ids = { old: '', new: '' };

const ok = (line: string) => client.ok(line.split(' '));
const rowsOf = (volume: string) => readFileSync(join(asked.dir, 'data/worker/volumes', volume, '_data/rows'), 'utf8');
const save = async () => /backup (\w+) is complete/.exec(await ok('backups run'))[1];

async function listSnapshots() {
  const listed = JSON.parse((await site.byHand('restic snapshots --json')).stdout);
  return listed.map(({ id, hostname, paths, tags }) => ({ id, host: hostname, path: paths[0], tags }));
}

/** A service writes its name into a volume, is saved once, and is removed with the volume. */
async function savePreview(name: string): Promise<string> {
  const flags = `--name ${name} --stop-grace-period 0s --update-monitor 1s --mount source=${name},target=/d`;
  await ok(`service create ${flags} own/app:1 sleep 1d`);
  await asked.ok(['exec', `${name}.1`, 'sh', '-c', `echo ${name} > /d/rows`]);
  const id = await save();
  await ok(`service rm ${name}`);
  await until('its volume is removed', () => ok(`volume rm ${name}`));
  return id;
}

async function replaceHost(index: number): Promise<void> {
  await asked.powerOff();
  asked = site.hosts.host(index);
  client = asked;
  await site.start(asked);
}

describe.skipIf(!hasPreviousCommit(commitOf['0.6.0']))('a repository of 0.6.0', () => {
  beforeAll(async () => {
    const hosts = await Hosts.up({ prefix: 'tsbu', network: '10.204.65', count: 3 });
    site = new BackupSite(hosts, { restic: 'this system', storage: 'a local folder' }, undefined);
    const previous = await previousProgram(commitOf['0.6.0']);
    asked = hosts.host(1);
    client = connectPrevious(previous, asked);
    await site.start(asked, () => asked.startEngine(process.execPath, [previous, 'daemon', ...asked.daemonFlags]));
    await formCluster(hosts, 1, 1);
    await asked.ok(beCalm);
    await pushTo(asked, async (registry) => pushImage(registry, 'own/app:1', await busyboxImage()));
    await ok(`secret create offsite ${site.envFile()}`);
    await asked.ok(postponeBackups);
    await ok('update --backup-to offsite --backup-keep 1d');
    ids.old = await savePreview('before');
    await asked.stop();
    await site.start(asked);
    client = asked;
    await until('it leads', () => ok('service ls'));
    ids.new = await savePreview('after');
  });
  afterAll(() => site?.down());

  test('loses only the images of the new run that stays for its volume', async () => {
    for (const { id, tags } of await listSnapshots()) {
      const at = tags.find((tag) => tag.startsWith('at='));
      if (at) await site.byHand(`restic tag --remove ${at} --add at=${Number(at.slice(3)) - 9 * dayMs} ${id}`);
    }
    const before = await listSnapshots();
    await save();
    const after = await listSnapshots();
    const removed = before.filter(({ id }) => !after.some((one) => one.id === id));
    expect(removed).toMatchObject([{ path: '/images.tar', tags: expect.arrayContaining([`run=${ids.new}`]) }]);
    expect(before.filter(({ tags }) => tags.includes(`run=${ids.old}`))).toHaveLength(3);
    expect(await ok('backups ls --format {{.Status}}')).toBe('complete\npartial, no images\ncomplete\n');
  });

  test('restores a cluster from the partial run, after it has said what is missing', async () => {
    await replaceHost(2);
    const { stderr } = await asked.cli(['restore', '--from', site.envFile(), '--at', ids.new]);
    expect(stderr).toMatch(/WARNING: backup \w+ is partial: it has lost its pushed images.*lacks the image own\/app/s);
    await ok('volume restore --detach after');
    expect(rowsOf('after')).toBe('after\n');
  });

  test('restores a cluster from the run of 0.6.0, with its image and its volume', async () => {
    await replaceHost(3);
    expect(await ok(`restore --from ${site.envFile()} --at ${ids.old}`)).toContain('restored 1 pushed image');
    await ok(`volume restore --all --at ${ids.old}`);
    expect(await ok('exec before.1 cat /d/rows')).toBe('before\n');
    expect(await site.byHand('restic check --read-data')).toMatchObject({ code: 0 });
  });
});
