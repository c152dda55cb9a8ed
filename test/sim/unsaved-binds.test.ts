/** A backup that lacks a database in a bind mount has failed. `test/e2e/further/database-binds.test.ts` moves the files. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

const target = '/var/lib/postgresql/data';
const failure = /cannot save the PostgreSQL files of \w+: they are in the host's \/srv\/pg/;

test('every view reports the failure, the volumes are saved, and the printed label ends it', async () => {
  const scene = await Scene.make();
  await scene.setUpBackups();
  await scene.setUpReceiver();
  await scene.create('pg', `--mount type=bind,source=/srv/pg,target=${target} postgres:17`);
  await scene.runs('pg');
  const { code, stdout, stderr } = await scene.shell.run('backups run');
  expect([code, stdout, stderr]).toEqual([
    1,
    expect.stringMatching(/saved data .*is incomplete/s),
    expect.stringMatching(failure),
  ]);
  expect(await scene.sh('backups ls --format {{.Status}}')).toMatch(/^1 not saved$/m);
  expect((await scene.shell.run('backups check')).code).toBe(1);
  const problems = scene.listProblems().filter(({ check }) => check === 'backups');
  expect(problems).toMatchObject([{ code: 'backup-failed', level: 'warning', text: expect.stringMatching(failure) }]);
  expect(problems[0].text).toContain(`ssh root@${scene.nodesOf('pg')[0]} tar`);
  await scene.waitFor('a notification', () => scene.messages.some((text) => failure.test(text)));
  expect((await scene.restore('data', { force: true })).Failures).toEqual([]);
  await scene.runs('db');

  await scene.sh(/tscluster service update --label-add .*/.exec(stderr)[0]);
  expect(await scene.sh('backups run')).toContain('is complete');
  expect(scene.listProblems().filter(({ check }) => check === 'backups')).toEqual([]);
});

test('retention goes on while every run fails', async () => {
  const scene = await Scene.make();
  await scene.setUpBackups();
  await scene.create('pg', `--mount type=bind,source=/srv/pg,target=${target} postgres:17`);
  const [, first] = /backup (\w+) is incomplete/.exec((await scene.shell.run('backups run')).stdout);
  scene.leap(3 * 24 * 3_600_000);
  await scene.waitFor('a scheduled run', () => scene.view.cluster().backups.last.id !== first);
  const { last } = scene.view.cluster().backups;
  expect(last).toMatchObject({ failures: [expect.stringMatching(failure)], cuts: 0 });
  expect((await scene.shell.run('backups ls -q')).stdout).toBe(`${last.id}\n`);
});

test("a stack's printed mount ends the failure, and so does the printed label", async () => {
  const scene = await Scene.make();
  await scene.setUpBackups();
  const deploy = (keys: string) => {
    writeFileSync(join(scene.shell.dir, 'compose.yaml'), `services:\n  pg: { image: "postgres:17", ${keys} }\n`);
    return scene.sh('stack deploy --resolve-image never app');
  };
  const plain = `volumes: ["/srv/pg:${target}"]`;
  await deploy(plain);
  const { stderr } = await scene.shell.run('backups run');
  const [, mount, label] = /write the mount as (\{.*\}), .* add (\S+) to deploy.labels/.exec(stderr);
  for (const keys of [`volumes: [${mount}]`, `${plain}, deploy: { labels: ["${label}"] }`]) {
    await deploy(keys);
    expect(await scene.sh('backups run')).toContain('is complete');
  }
  await deploy(plain);
  expect((await scene.shell.run('backups run')).code).toBe(1);
});

test('a volume that binds a folder of the host fails the backup too, until it has x-backup: false', async () => {
  const scene = await Scene.make();
  await scene.setUpBackups();
  const deploy = (more: string) => {
    const volumes = `volumes:\n  rows: { driver_opts: { type: none, o: bind, device: /srv/pg }${more} }\n`;
    const services = `services:\n  pg: { image: "postgres:17", volumes: ["rows:${target}"] }\n`;
    writeFileSync(join(scene.shell.dir, 'compose.yaml'), services + volumes);
    return scene.sh('stack deploy --resolve-image never app');
  };
  await deploy('');
  const { code, stderr } = await scene.shell.run('backups run');
  expect(code).toBe(1);
  expect(stderr).toMatch(failure);
  expect(stderr).toMatch(/-C \/srv\/pg \. \| tscluster volume import.*give the volume x-backup: false/s);
  expect(scene.listProblems().filter(({ check }) => check === 'backups')).toMatchObject([{ code: 'backup-failed' }]);
  await deploy(', x-backup: false');
  expect(await scene.sh('backups run')).toContain('is complete');
});

test('a relative path that becomes a volume takes x-backup: false along', async () => {
  const scene = await Scene.make();
  await scene.setUpBackups();
  const mount = `{ type: bind, source: ./rows, target: ${target}, x-mount: volume, x-backup: false }`;
  writeFileSync(
    join(scene.shell.dir, 'compose.yaml'),
    `services:\n  pg: { image: "postgres:17", volumes: [${mount}] }\n`,
  );
  expect(await scene.sh('stack deploy --resolve-image never app')).toContain('volume app.rows.');
  expect((await scene.sh('backups run')).match(/^saved \S+ from/gm)).toEqual(['saved data from']);
});
