/** No command denies a backup that the repository has, and what each says of one is true. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Shelf } from '../../src/manager/backups/testing/shelf.ts';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

const env = 'RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=x\n';
const summary = /^WARNING: the repository holds 2 backups of another cluster, the newest from .*docs\/moving\.md$/gm;
const commands = /gone for good.*discard this cluster: it has \d+ services? \(.*db.*leave --force.*restore --from/s;

function writeStack({ dir }: Shell, services: Readonly<Record<string, readonly string[]>>): void {
  const entries = Object.entries(services).map(([key, names]) => [
    key,
    { image: 'app', volumes: names.map((name) => `${name}:/${name}`) },
  ]);
  const volumes = Object.fromEntries(Object.values(services).flatMap((names) => names.map((name) => [name, {}])));
  writeFileSync(join(dir, 'compose.yaml'), JSON.stringify({ services: Object.fromEntries(entries), volumes }));
}

/** Puts runs of another cluster into the repository, the last of them `hours` hours old. */
function addOtherRuns(scene: Scene, clusterId: string, ...hours: number[]): void {
  const shelf = new Shelf(clusterId);
  for (const age of hours)
    shelf.run(`${clusterId}${age}`, scene.world.clock.now() - age * 3_600_000, { volumes: [{ volume: 'shop_data' }] });
  for (const snapshot of shelf.snapshots) scene.repository.add(snapshot, Buffer.from('theirs'));
}

/** A cluster that has saved nothing yet, and the secret of a repository with another's backups. */
async function besideOldBackups(): Promise<Scene> {
  const scene = await Scene.make();
  addOtherRuns(scene, 'old', 29, 5);
  await scene.shell.ok('secret create offsite -', env);
  writeStack(scene.shell, { db: ['data'] });
  return scene;
}

describe("another cluster's backups", () => {
  test('are named with the commands that bring it back, until this cluster has saved something', async () => {
    const scene = await besideOldBackups();
    const expectTold = async (hasCommands: boolean, line: string, code: number, stdin?: string) => {
      const { stdout, stderr, ...result } = await scene.shell.run(line, stdin);
      expect([result.code, stderr.match(summary)?.length, commands.test(stderr)], line).toEqual([code, 1, hasCommands]);
      expect(stderr.includes('leave'), line).toBe(hasCommands);
      expect(stderr).toContain('(5 hours ago)');
      expect(stdout).not.toMatch(/another cluster|old5/);
      return stdout + stderr;
    };
    await expectTold(true, 'update --backup-to offsite', 0);
    await expectTold(true, 'secret update offsite -', 0, `${env}# moved\n`);
    for (const flags of ['', '-q', '--format json']) await expectTold(true, `backups ls ${flags}`, 0);
    await expectTold(true, 'backups check', 1);
    for (const line of ['backups ls shop_data', 'volume restore shop_data'])
      expect(await expectTold(true, line, 1)).toContain('no backup of this cluster has a volume "shop_data"');
    expect(await expectTold(true, 'volume restore --at old5 shop_data', 1)).toContain('belongs to another cluster');
    expect(await expectTold(true, 'volume restore --all', 0)).toMatch(/^nothing was restored/);
    await expectTold(true, 'backups run', 0);

    for (const line of ['backups run', 'backups ls', 'backups check', 'volume restore --all'])
      await expectTold(false, line, 0);
    await expectTold(false, 'secret update offsite -', 0, env);
    await expectTold(false, 'volume restore shop_data', 1);
    expect(await scene.sh('stack deploy -d shop')).not.toContain('backup');
    expect(scene.problems()).toEqual([]);
  });

  test('get a warning from a deploy that starts empty beside them', async () => {
    const scene = await besideOldBackups();
    await scene.sh('update --backup-to offsite');
    expect(await scene.sh('stack deploy -d shop')).toMatch(
      /WARNING: volume "shop_data" starts empty, although .* 5 hours ago .* another cluster made.*backups ls/,
    );
    expect(await scene.sh('stack deploy -d blog')).not.toContain('backup');
  });

  test('are counted over all clusters, without runs that were cut and snapshots of other programs', async () => {
    const scene = await besideOldBackups();
    addOtherRuns(scene, 'staging', 2);
    const cut = new Shelf('cut').run('cut', scene.world.clock.now(), { isCut: true }).snapshots;
    for (const header of [...cut, { host: 'laptop', path: '/home', tags: [] }])
      scene.repository.add(header, Buffer.of());
    expect(await scene.sh('update --backup-to offsite')).toMatch(
      /3 backups of 2 other clusters, the newest from \S+ \(2 hours ago\).*choose a cluster with --at/s,
    );
  });

  test('get no commands in a cluster that has saved its volumes to another repository', async () => {
    const scene = await Scene.make();
    await scene.setUpBackups();
    await scene.save();
    scene.repository.snapshots = [];
    addOtherRuns(scene, 'old', 29, 5);
    const output = await scene.shell.ok('secret update offsite -', env.replace('backups.test', 'shared.test'));
    expect(output).toMatch(summary);
    expect(output).not.toContain('leave');
  });

  test('stay hidden from a limited access', async () => {
    const scene = await besideOldBackups();
    await scene.sh('update --backup-to offsite', 'access create ci --stack shop');
    const ci = new Shell(scene.world, [...scene.view.list('access')][0].id);
    writeStack(ci, { db: ['data'] });
    expect(await ci.ok('backups ls --format json')).toBe('');
    expect(await ci.ok('stack deploy -d shop')).not.toContain('backup');
  });

  test('refuse no repository whose listing fails', async () => {
    const scene = await besideOldBackups();
    const open = scene.repository.open.bind(scene.repository);
    scene.repository.open = (clock) => ({ ...open(clock), snapshots: () => new Promise(() => {}) });
    expect(await scene.sh('update --backup-to offsite')).toMatch(/^Cluster updated.*cannot tell which backups/s);
  });
});

describe('the backups of a stack', () => {
  async function withStack(services: Parameters<typeof writeStack>[1]): Promise<Scene> {
    const scene = await Scene.make();
    await scene.setUpBackups();
    writeStack(scene.shell, services);
    await scene.sh('stack deploy --detach=false shop');
    return scene;
  }

  /** Runs a printed restore, whose files the simulator's owner accepts. */
  function restore(scene: Scene, line: string): Promise<string> {
    const volume = /shop_\w+/.exec(line)?.[0] ?? expect.fail(line);
    scene.world.files.giveUp(volume, { text: scene.repository.archives(volume).at(-1).text });
    return scene.sh(line);
  }

  async function removeStack(scene: Scene, ...volumes: string[]): Promise<void> {
    for (const volume of volumes) {
      scene.world.files.destroyed(volume, scene.host(scene.at(volume)));
      scene.world.files.giveUp(volume, { text: '' });
    }
    await scene.sh('stack rm --volumes shop');
  }

  test('that was removed are named by --all, with commands that work before its next deploy', async () => {
    const scene = await withStack({ web: ['static', 'media'] });
    await scene.save();
    await removeStack(scene, 'shop_static', 'shop_media');
    const output = await scene.sh('volume restore --all');
    expect(output).toMatch(
      /^skipped data: node a1 has it; .*needs --force.*: tscluster volume restore data --at \w+$/m,
    );
    const printed = output.match(/(?<=^skipped shop_.*"stack rm --volumes".*: )tscluster .*/gm);
    expect(printed).toHaveLength(2);
    for (const line of printed) expect(await restore(scene, line)).toMatch(/^restored shop_/m);
    expect(await scene.sh('stack deploy --detach=false shop')).not.toContain('starts empty');
  });

  test('that was removed and deployed again are not denied, and the printed restore leads to both volumes', async () => {
    const scene = await withStack({ web: ['static', 'media'] });
    await scene.save();
    await removeStack(scene, 'shop_static', 'shop_media');
    const deployed = await scene.sh('stack deploy --detach=false shop');
    expect(await scene.sh('volume restore --all')).toMatch(/^skipped shop_media: node \w+ has a volume of this name/m);
    const printed = deployed.match(/(?<=a script needs --force\): )tscluster .*/g);
    expect(printed).toHaveLength(2);
    const { stderr } = await scene.shell.run(`${printed[0]} --force`);
    const [stop, first, second, start] = /To restore them all, run: (.*)/.exec(stderr)[1].split(' && ');
    await scene.sh(stop);
    for (const line of [first, second]) expect(await restore(scene, line)).toMatch(/^restored shop_/m);
    await scene.sh(start);
  });

  test.each([
    ['stack stop shop', /was stopped during this backup.* also restore shop_files with --at/],
    ['service stop shop_db', /may not be of one moment/],
  ])('are of one moment only if all of it has rested: %s', async (line, text) => {
    const scene = await withStack({ db: ['db'], web: ['files'] });
    await scene.sh(line, 'backups run');
    const { Refusal } = await scene.restore('shop_db');
    expect([Refusal.match(/Note that/g).length, Refusal]).toEqual([1, expect.stringMatching(text)]);
  });

  test('are not of one moment if it was started and stopped again during the run', async () => {
    const scene = await withStack({ db: ['db'], web: ['files'] });
    await scene.sh('stack stop shop');
    const job = await scene.begin({ kind: 'run' });
    await scene.step(job, 'saving shop_db');
    scene.repository.fault = 'stalls';
    await scene.sh('service start shop_web', 'service stop shop_web');
    scene.repository.fault = undefined;
    expect((await scene.end(job)).Failures).toEqual([]);
    expect((await scene.restore('shop_db')).Refusal).toContain('may not be of one moment');
  });
});
