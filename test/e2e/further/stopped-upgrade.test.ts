/** 0.6.0 keeps the hold of a stopped service until its start, even after a good deploy. Its successor must end it. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { beCalm, formCluster } from '../cluster.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from '../previous-version.ts';

type Run = (line: string, input?: string) => Promise<unknown>;

let hosts: Hosts;
let host: Host;
let previous: string;

const runToday: Run = (line, input) => host.ok(line.split(' '), input);
const readRelease = (service: string) => host.ok(['exec', service, 'sh', '-c', 'printf $RELEASE']);

/** Runs the command line of 0.6.0, which plans its own deploys. */
async function runPrevious(line: string, input = '', exitCode = 0): Promise<void> {
  const { code, stderr } = await connectPrevious(previous, host).cli(line.split(' '), input);
  expect(code, `${line}: ${stderr}`).toBe(exitCode);
}

function describeStack(release: number, migration = 'true'): string {
  const deploy = { update_config: { monitor: '100ms' }, rollback_config: { monitor: '100ms' } };
  const db = { image: 'busybox', command: 'sleep 1d', stop_grace_period: '0s', 'x-drain-delay': '0s', deploy };
  const code = { ...db, environment: { RELEASE: release } };
  const depends_on = { db: { condition: 'service_started' }, migrate: { condition: 'service_completed_successfully' } };
  const migrate = { ...code, command: migration, restart: 'no' };
  return JSON.stringify({ services: { db, migrate, worker: { ...code, depends_on } } });
}

/** Under 0.6.0, deploys release 1, stops the worker, and deploys release 2 with this migration. */
async function deployWhileStopped(stack: string, migration: 'true' | 'false' = 'true'): Promise<void> {
  const deploy = `stack deploy --wait -c - ${stack}`;
  await runPrevious(deploy, describeStack(1));
  await runPrevious(`service stop ${stack}_worker`);
  await runPrevious(deploy, describeStack(2, migration), migration === 'true' ? 0 : 1);
}

/** Changes the database and takes that back, which is no failure of the worker's deploy. */
async function rollBackDatabase(run: Run, stack: string): Promise<void> {
  await run(`service update -q --limit-memory 64M ${stack}_db`);
  await run(`service rollback -q ${stack}_db`);
}

describe.skipIf(!hasPreviousCommit(commitOf['0.6.0']))('a worker that was stopped during a deploy of 0.6.0', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'sup', network: '10.203.110', count: 1 });
    host = hosts.host(1);
    [previous] = await Promise.all([previousProgram(commitOf['0.6.0']), serveLocalImages(hosts)]);
    await host.startEngine(process.execPath, [previous, 'daemon', ...host.daemonFlags]);
    await formCluster(hosts, 1);
    await host.ok(beCalm);
    // Each test has a stack of its own.
    await Promise.all([
      deployWhileStopped('plain'),
      deployWhileStopped('before').then(() => rollBackDatabase(runPrevious, 'before')),
      deployWhileStopped('after'),
      deployWhileStopped('failed', 'false'),
    ]);
    await host.stop();
    await host.start();
    await until('it leads again', () => host.ok(beCalm));
  });
  afterAll(() => hosts?.down());

  test('starts after the upgrade, on the code of that deploy', async () => {
    await runToday('service start plain_worker');
    expect(await readRelease('plain_worker')).toBe('2');
  });

  test('starts although its database was rolled back before the upgrade', async () => {
    await runToday('service start before_worker');
    expect(await readRelease('before_worker')).toBe('2');
  });

  test('starts although its database is rolled back after the upgrade', async () => {
    await rollBackDatabase(runToday, 'after');
    await runToday('service start after_worker');
    expect(await readRelease('after_worker')).toBe('2');
  });

  test("starts on the earlier code if that deploy's migration has failed", async () => {
    await runToday('service start failed_worker');
    expect(await readRelease('failed_worker')).toBe('1');
  });
});
