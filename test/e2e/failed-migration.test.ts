/**
 * A failed migration blocks nothing and ships nothing: after today's deploy, and in a cluster that is
 * upgraded in that state while its managers run 0.9.0 and 0.10.0. The containers say what they run.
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
/** It runs 0.9.0 until the upgrade. */
let first: Host;
let second: Host;
/** The client of 0.9.0, on the first host. */
let old: Client;

const getPath = (name: string) => join(hosts.dir, 'shared', name);
const readNotes = () => readFileSync(getPath('notes'), 'utf8').split('\n').filter(Boolean);
const ok = (client: Client, line: string, input?: string) => client.ok(line.split(' '), input);

async function startRelease(host: Host, release: '0.9.0' | '0.10.0'): Promise<void> {
  await host.startEngine(process.execPath, [await previousProgram(commitOf[release]), 'daemon', ...host.daemonFlags]);
}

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

describe.skipIf(!hasPreviousCommit(commitOf['0.10.0']))('a site whose migration has failed', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'fmg', network: '10.210.141', count: 2 });
    [first, second] = hosts.hosts;
    const [previous] = await Promise.all([previousProgram(commitOf['0.9.0']), serveLocalImages(hosts)]);
    old = connectPrevious(previous, first);
    mkdirSync(getPath(''));
    await Promise.all(hosts.hosts.map((host) => startRelease(host, '0.9.0')));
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

  test('stays on its release after the upgrade of what both releases have stored, also through a crash', async () => {
    // 0.10.0 converts the holds provisionally. 0.9.0 ignores those records, and holds anew.
    await second.stop();
    await startRelease(second, '0.10.0');
    await awaitNodes();
    await passLead(second, () => startRelease(first, '0.9.0'));
    await passLead(first, () => startRelease(second, '0.10.0'));
    await expectExit(deploy(old, 'shop', 3), 1, 'shop_migrate');
    await expectExit(old.cli('secret update -d shop_pw -'.split(' '), 'two'), 0, 'does not reach the tasks');

    await Promise.all(hosts.hosts.map((host) => host.stop()));
    await Promise.all(hosts.hosts.map((host) => host.start()));
    await awaitNodes();
    expect(takeStarts()).toEqual([]);
    for (const host of hosts.hosts)
      for (const pid of (await containers(hosts, host)).values())
        if (readCommand(pid).startsWith('sleep')) process.kill(pid, 'SIGKILL');
    await until('both sites are back', async () => readNotes().length === 2 || undefined);
    expect(takeStarts()).toEqual(['blog 1 one', 'shop 1 one']);
  });

  test('gets a password and a restart, and stays on its release when the migration passes', async () => {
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
