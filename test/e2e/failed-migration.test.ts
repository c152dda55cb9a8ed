/**
 * A failed migration blocks nothing and ships nothing: after today's deploy, and in a cluster that is
 * upgraded from 0.9.0 in that state, node by node. The containers say what they run.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { beCalm, containers, formCluster, leaderOf, nodeTable } from './cluster.ts';
import { type Host, Hosts, type Result, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from './previous-version.ts';

type Client = Pick<Host, 'cli' | 'ok'>;

let hosts: Hosts;
let previous: string;
/** It keeps 0.9.0 for longer. */
let first: Host;
let second: Host;
/** The client of 0.9.0, on the first host. */
let old: Client;

const getPath = (name: string) => join(hosts.dir, 'shared', name);
const readNotes = () => readFileSync(getPath('notes'), 'utf8').split('\n').filter(Boolean);
const ok = (client: Client, line: string, input?: string) => client.ok(line.split(' '), input);
const startPrevious = (host: Host) => host.startEngine(process.execPath, [previous, 'daemon', ...host.daemonFlags]);

/** Returns `STACK RELEASE PASSWORD` for each site that has started since the last call. */
function takeStarts(): readonly string[] {
  const starts = readNotes().filter((line) => !line.startsWith('migrated'));
  writeFileSync(getPath('notes'), '');
  return starts.sort();
}

/** The migration of a release is tried again and again, and fails until `unlock`. */
function deploy(client: Client, stack: string, release: number): Promise<Result> {
  const common = { image: 'busybox', volumes: [`${getPath('')}:/shared`], stop_grace_period: '0s' };
  const migrate = {
    ...common,
    command: ['sh', '-c', `test -e /shared/${stack}.${release} && echo migrated ${stack} ${release} >>/shared/notes`],
    ...(release > 1 && { 'x-progress-deadline': '8s' }),
    deploy: { mode: 'replicated-job', restart_policy: { condition: 'on-failure', delay: '2s' } },
  };
  const site = {
    ...common,
    command: ['sh', '-c', `echo ${stack} ${release} $$(cat /run/secrets/pw) >>/shared/notes; exec sleep 1d`],
    secrets: ['pw'],
    'x-drain-delay': '0s',
    depends_on: { migrate: { condition: 'service_completed_successfully' } },
    deploy: { update_config: { monitor: '1s' }, rollback_config: { monitor: '1s' } },
  };
  const file = { services: { migrate, site }, secrets: { pw: { external: true, name: `${stack}_pw` } } };
  return client.cli(['stack', 'deploy', '--wait', '-c', '-', stack], JSON.stringify(file));
}

async function expectExit(command: Promise<Result>, code: number, text = ''): Promise<void> {
  const result = await command;
  expect([result.code, result.stderr], result.stdout + result.stderr).toEqual([code, expect.stringContaining(text)]);
}

function unlock(stack: string, release: number): void {
  writeFileSync(getPath(`${stack}.${release}`), '');
}

async function awaitNodes(): Promise<void> {
  await until('both managers are back', async () => {
    await first.ok(beCalm);
    return (
      (await nodeTable(first)).every((one) => one.status === 'Ready' && one.manager !== 'Unreachable') || undefined
    );
  });
}

/** Restarts the other manager, which hands the lead over. Either may win if that takes too long. */
async function passLead(to: Host, startOther: () => Promise<unknown>): Promise<void> {
  do {
    await (to === first ? second : first).stop();
    await startOther();
    await awaitNodes();
  } while ((await leaderOf(hosts, first)) !== to);
}

/** Changes the password and restarts the site, lets the migration pass, and restarts it once more. */
async function expectRepairs(release: number, password: string): Promise<void> {
  await ok(first, 'secret update shop_pw -', password);
  await ok(first, 'service restart shop_site');
  unlock('shop', release);
  await until('the migration passes', async () => readNotes().includes(`migrated shop ${release}`) || undefined);
  await until(
    'the leader knows',
    async () => /shop_migrate.*1\/1 completed/.test(await ok(first, 'service ls')) || undefined,
  );
  await ok(first, 'service restart shop_site');
  expect(takeStarts()).toEqual(Array(3).fill(`shop 1 ${password}`));
  expect(await ok(first, 'stack history --format {{.Outcome}} shop')).toMatch(/^failed/);
}

describe.skipIf(!hasPreviousCommit(commitOf['0.9.0']))('a site whose migration has failed', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'fmg', network: '10.210.141', count: 2 });
    [first, second] = hosts.hosts;
    [previous] = await Promise.all([previousProgram(commitOf['0.9.0']), serveLocalImages(hosts)]);
    old = connectPrevious(previous, first);
    mkdirSync(getPath(''));
    await Promise.all(hosts.hosts.map(startPrevious));
    await formCluster(hosts, 2);
    await first.ok(beCalm);
    const failSecondRelease = async (stack: string) => {
      await ok(old, `secret create ${stack}_pw -`, 'one');
      unlock(stack, 1);
      await expectExit(deploy(old, stack, 1), 0);
      await expectExit(deploy(old, stack, 2), 1);
    };
    await Promise.all(['shop', 'blog'].map(failSecondRelease));
    expect(takeStarts()).toEqual(['blog 1 one', 'shop 1 one']);
  });
  afterAll(() => hosts?.down());

  test('stays on its release beside 0.9.0, through a crash, a restart and a scaling', async () => {
    await second.stop();
    await second.start();
    await awaitNodes();
    await passLead(second, () => startPrevious(first));
    expect(takeStarts()).toEqual([]);
    for (const host of hosts.hosts)
      for (const pid of (await containers(hosts, host)).values())
        if (readCommand(pid).startsWith('sleep')) process.kill(pid, 'SIGKILL');
    await until('both sites are back', async () => readNotes().length === 2 || undefined);
    await ok(second, 'service restart shop_site');
    await ok(second, 'service scale shop_site=2');
    await ok(second, 'service scale shop_site=1');
    expect(takeStarts()).toEqual(['blog 1 one', ...Array(3).fill('shop 1 one')]);
  });

  test('takes a rollback there, and no deploy that would have to wait', async () => {
    const readVersions = () => ok(second, 'service inspect --format {{.Spec}} shop_migrate shop_site');
    const before = await readVersions();
    for (const client of [second, old]) await expectExit(deploy(client, 'shop', 3), 1, 'upgrade tscluster on n1');
    expect(await readVersions()).toBe(before);
    await ok(second, 'stack rollback blog');
  });

  test('stays on it when 0.9.0 leads again, which reads all that was stored and holds anew', async () => {
    await passLead(first, () => second.start());
    expect(await ok(old, 'service ls')).toMatch(/blog_migrate .*cancelled/);
    for (const line of ['stack history blog', 'stack history shop', 'service history shop_site']) await ok(old, line);
    // Today's client exits by what this leader stores.
    const shipBlog = async () => {
      await ok(old, 'secret update blog_pw -', 'two');
      unlock('blog', 3);
      await expectExit(deploy(second, 'blog', 3), 0);
    };
    await Promise.all([shipBlog(), expectExit(deploy(second, 'shop', 3), 1, 'shop_migrate')]);
    await expectExit(old.cli('secret update -d shop_pw -'.split(' '), 'two'), 0, 'does not reach the tasks');
    expect(takeStarts()).toEqual(['blog 1 two', 'blog 3 two']);
  });

  test('gets a password and a restart after the upgrade, and stays on it when the migration passes', async () => {
    await first.stop();
    await first.start();
    await awaitNodes();
    expect(takeStarts()).toEqual([]);
    await expectRepairs(3, 'two');
  });

  test("does the same after today's deploy, and ships with the next", async () => {
    await expectExit(deploy(first, 'shop', 4), 1, 'shop_migrate');
    await expectRepairs(4, 'three');
    await expectExit(deploy(first, 'shop', 4), 0);
    expect(takeStarts()).toEqual(['shop 4 three']);
    await ok(first, 'stack rollback shop');
    expect(takeStarts()).toEqual(['shop 1 three']);
  });
});

/** A migration's process may end at any moment. */
function readCommand(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return '';
  }
}
