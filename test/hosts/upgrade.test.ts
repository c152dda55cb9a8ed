/**
 * Managers of d540bd71 and 0.7.0 and their worker of 3f7fa91 get this package under load. It refuses
 * while the daemon runs, so they all stop first. tunnel.test.ts upgrades one node after the other.
 */
import { existsSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import type { Result } from '../e2e/hosts.ts';
import { commitOf } from '../e2e/previous-version.ts';
import { askRoute, underLoad } from '../e2e/route-load.ts';
import { bePatient, create, expectNginx, expectNoWarning, expectWayOut, inside, pids } from './checks.ts';
import { oldDebs } from './files.ts';
import { eventually, Guest } from './guest.ts';
import { setUp } from './guide.ts';

describe.skipIf(!Object.values(oldDebs).every(existsSync))('after an upgrade from earlier releases', () => {
  const guests = [new Guest(5), new Guest(6), new Guest(7)];
  const [guest, second, worker] = guests;
  const allPids = async () => (await Promise.all(guests.map(pids))).flat();
  let before: readonly string[];
  let load: Awaited<ReturnType<typeof underLoad>>;
  let refusal: { readonly result: Result; readonly states: readonly string[] };

  async function join(other: Guest, role: string): Promise<void> {
    await other.ok(['join', '--token', (await guest.ok(['join-token', '-q', role])).trim(), guest.address]);
  }

  /** Tries the package on the running manager of 0.7.0, and notes its state before and after. */
  async function installTooEarly(): Promise<typeof refusal> {
    const describeState = () =>
      second.sh(`dpkg-query --show --showformat '\${Status} \${Version}\\n' tscluster
        cat /usr/lib/tscluster/package.json; systemctl show --property ActiveState,MainPID tscluster`);
    const first = await describeState();
    return { result: await second.tryToReinstall(), states: [first, await describeState()] };
  }

  /** Follows the steps that the refusal prints. */
  async function upgradeAllAtOnce(): Promise<void> {
    const managers = [guest, second];
    await eventually(() => guest.sh('rm -f state.backup; tscluster backup state.backup'));
    for (const group of [managers, [worker]]) await Promise.all(group.map((one) => one.sh('systemctl stop tscluster')));
    for (const group of [[worker], managers]) await Promise.all(group.map((one) => one.reinstall()));
    const list = ['node', 'ls', '--format', '{{.Status}} {{.EngineVersion}}'];
    await eventually(async () => expect(await guest.ok(list)).toBe(`Ready ${version}\n`.repeat(3)));
  }

  beforeAll(async () => {
    const releases = [commitOf.d540bd71, commitOf['0.7.0'], commitOf['3f7fa91']];
    await Promise.all(guests.map((one, at) => setUp(one, 'ufw', releases[at], 'plain')));
    await Promise.all(guests.map((one) => one.copyPackage()));
    await guest.ok(['init', '--advertise-addr', guest.address, '--data-path', 'plain']);
    await guest.ok(bePatient);
    await join(worker, 'worker');
    const onWorker = ['--constraint', 'node.role==worker'];
    const onManagers = ['--mode', 'global', '--constraint', 'node.role==manager'];
    await create(guest, 'web', [...onWorker, '--publish', '8080:80', 'nginx']);
    await create(guest, 'db', [
      ...onWorker,
      ...['--security-opt', 'no-new-privileges', '--mount', 'type=bind,source=/srv,target=/srv'],
      ...['--stop-signal', 'SIGINT', '--stop-grace-period', '1m', 'busybox', 'sh', '-c'],
      `trap 'echo got INT >/srv/log; exit' INT; sleep 86400 & wait`,
    ]);
    await create(guest, 'site', [...onManagers, '--route', 'site.test:80,tls=internal', 'whoami']);
    await join(second, 'manager');
    await eventually(async () => expect(await allPids()).toHaveLength(4));
    const addresses = [guest.address, second.address];
    // Each proxy reaches both tasks.
    for (const address of addresses) {
      await eventually(async () => {
        const answers = await Promise.all([1, 2, 3, 4].map(() => askRoute(address, 'site.test')));
        expect([...new Set(answers)]).toEqual(Array(2).fill(expect.stringMatching(/^200 /)));
      });
    }
    before = await allPids();
    refusal = await installTooEarly();
    load = await underLoad(addresses, 'site.test', upgradeAllAtOnce, 20);
  });
  afterAll(() => Promise.all(guests.map((one) => one.destroy())));

  test('the package has refused while the old daemon ran, and has changed nothing', () => {
    const { result, states } = refusal;
    expect(result.stdout + result.stderr).toMatch(
      /this host runs 0\.7\.0.*managers first: systemctl stop tscluster.*workers first/s,
    );
    expect(result.code).not.toBe(0);
    expect(states[0]).toMatch(/^install ok installed 0\.7\.0.*^ActiveState=active$/ms);
    expect(states[1]).toBe(states[0]);
  });

  test('all nodes have this version, and the same processes run', async () => {
    expect(await guest.ok(['node', 'ls', '--format', '{{.EngineVersion}}'])).toBe(`${version}\n`.repeat(3));
    expect(await allPids()).toEqual(before);
  });

  test('the data path stays plain', async () => {
    expect(await guest.ok(['info'])).toContain('Data path: plain\n');
  });

  test('no request was lost', async ({ annotate }) => {
    await annotate(`${load.sent} requests`);
    expect(load.lost).toEqual([]);
    expect(load.sent).toBeGreaterThan(100);
  });

  test('ports, names and the way out work under ufw, and no warning stays', async () => {
    await expectNginx(guests, 8080);
    await eventually(() => expectWayOut(guest, 'web.1'));
    await eventually(() => expectNoWarning(guest));
  });

  test("an old container has today's AppArmor profile, so its processes signal each other", async () => {
    expect(await inside(guest, 'db.1', 'sleep 100 & kill $!; echo sent')).toBe('sent');
  });

  test('the first poweroff stops an old container by its own signal', async () => {
    await worker.shutDown('poweroff');
    await worker.powerOn();
    expect(await worker.sh('cat /srv/log')).toBe('got INT\n');
  });
});
