/** A mistyped port is refused if it would hold at once, and otherwise fails the wait. */
import { describe, expect, test, vi } from 'vitest';
import { describeServer, Rig } from './rig.ts';

const route = (port: number) => ({ 'x-routes': [`a.test:${port},tls=off`] });
const publish = (target: number | string) => ({ ports: [`8085:${target}`] });
const publishOnHost = (target: number) => ({ ports: [{ published: 8085, target, mode: 'host' }] });

/** Opens a stack whose `web` listens on 80, on nodes that can tell so. */
async function open(addresses: object, others = {}): Promise<Rig> {
  const rig = await Rig.open({ ...others, web: describeServer('good:1', addresses) });
  for (const { programs } of rig.world.agents) programs.showsListeners = true;
  return rig;
}

function deploy(rig: Rig, more: object, flags = '--wait') {
  Object.assign(rig.services.web, more);
  return rig.deploy({}, flags);
}

async function readOutcome(rig: Rig): Promise<string> {
  return (await rig.read('stack history --format {{.Outcome}} shop')).split('\n')[0];
}

/** Whether a connection to the published port reaches a program. */
function isAnswering(rig: Rig): boolean {
  const [{ TargetPort }] = rig.getService('web').endpoint.ports;
  return rig.world.agents.some(({ executor, programs }) =>
    executor.running().some((id) => programs.check(executor.networks.gatewayOf(id), TargetPort) === 'open'),
  );
}

describe.each([
  ['a route', route, 'route a.test', '--route-add a.test:81,tls=off'],
  ['a published port', publish, 'published port 8085', '--publish-rm 80 --publish-add 8085:81'],
])('%s that changes without new tasks', (_, lead, subject, flags) => {
  test('is refused before any write if the tasks listen only on the old port, and passes with --force', async () => {
    const rig = await open(lead(80), { api: describeServer('on-3000:1') });
    const before = [rig.getService('api').spec, rig.getService('web').spec];
    const refused = { code: 1, text: expect.stringMatching(`${subject} would stop working.*port 80 and not on 81`) };
    rig.services.api.image = 'on-3000:2';
    expect(await deploy(rig, lead(81))).toMatchObject(refused);
    expect(await rig.update('web', flags)).toMatchObject(refused);
    expect(await rig.update('web', `--dry-run ${flags}`)).toMatchObject(refused);
    expect([rig.getService('api').spec, rig.getService('web').spec]).toEqual(before);
    expect(await rig.update('web', `-d --force ${flags}`)).toMatchObject({ code: 0 });
  });

  test.each([
    ['the program has both ports', 'both'],
    ['the node cannot tell, as under gVisor', 'blind'],
    ['the node is silent', 'silent'],
  ])('passes if %s', async (_, kind) => {
    const rig = await open(lead(80));
    const both = [80, 81].map((port) => ({ address: '0.0.0.0', port }));
    const listListeners = { both: async () => both, blind: async () => [], silent: () => new Promise(() => {}) }[kind];
    for (const { programs } of rig.world.agents) vi.spyOn(programs, 'listListeners').mockImplementation(listListeners);
    const { code, text } = await deploy(rig, lead(81), '--detach');
    const warnings = text.match(/WARNING: node a\d does not answer, so it was not checked whether shop_web/g) ?? [];
    expect([code, warnings.length > 0]).toEqual([0, kind === 'silent']);
    expect(warnings).toEqual([...new Set(warnings)]);
  });

  test('is refused if the nodes answer only at the second try', async () => {
    const rig = await open(lead(80));
    for (const host of rig.world.agents) host.crash();
    await rig.world.pass(100);
    rig.world.clock.timer(1_000, () => rig.world.agents.map((host) => host.start()));
    const refused = { code: 1, text: expect.stringContaining(`${subject} would stop working`) };
    expect(await rig.update('web', `-d ${flags}`)).toMatchObject(refused);
  });

  test('passes as the correction of a wrong port, and so does the rollback of that', async () => {
    const rig = await open(lead(81));
    expect(await deploy(rig, lead(80))).toMatchObject({ code: 0, started: [] });
    expect(await rig.run('stack rollback -d --to 1 shop')).toMatchObject({ code: 0 });
    expect(JSON.stringify(rig.getService('web').spec)).toMatch(/a\.test:81|"TargetPort":81/);
  });

  test('is judged alike beside a change of placement, and a right port then holds', async () => {
    const rig = await open(lead(81));
    const place = (label: string) => ({ deploy: { placement: { constraints: [`node.labels.${label}!=1`] } } });
    expect(await deploy(rig, { ...lead(80), ...place('a') })).toMatchObject({ code: 0, started: [] });
    const refused = { code: 1, text: expect.stringContaining(`${subject} would stop working`) };
    expect(await deploy(rig, { ...lead(81), ...place('b') })).toMatchObject(refused);
  });

  test('is no such change if the image changes with it', async () => {
    const rig = await open(lead(80));
    expect(await deploy(rig, { ...lead(3000), image: 'on-3000:2' })).toMatchObject({ code: 0 });
    expect(await readOutcome(rig)).toBe('worked');
  });
});

test('the target of a UDP port changes freely', async () => {
  const rig = await open(publish('80/udp'));
  expect(await deploy(rig, publish('81/udp'))).toMatchObject({ code: 0 });
});

describe('a published port whose target changes with the tasks', () => {
  const closed = /published port 8085 worked before, but now port 81 is closed/;

  test.each([
    ['listens on the old port', publish, 'good:2'],
    ['listens on the old port, in host mode', publishOnHost, 'good:2'],
    ['listens nowhere', publish, 'deaf:2'],
  ])('fails the deploy and its entry until it is mended, if the program %s', async (_, lead, image) => {
    const rig = await open(lead(80));
    const failed = { code: 1, text: expect.stringMatching(closed) };
    expect(await deploy(rig, { ...lead(81), image })).toMatchObject(failed);
    expect([isAnswering(rig), await readOutcome(rig)]).toEqual([false, expect.stringMatching(closed)]);
    expect(await deploy(rig, {})).toMatchObject({ code: 1 });
    expect(await deploy(rig, { image: 'good:3' })).toMatchObject(failed);
    expect(await deploy(rig, lead(80))).toMatchObject({ code: 0 });
    expect([isAnswering(rig), await readOutcome(rig)]).toEqual([true, 'worked']);
  });

  test('fails a detached deploy, also under a new leader, and no change of another service', async () => {
    const rig = await open(publish(80), { api: describeServer('on-3000:1') });
    await deploy(rig, { ...publish(81), image: 'good:2' }, '--detach');
    await rig.changeLeader();
    await rig.world.pass(30_000);
    expect(await readOutcome(rig)).toMatch(closed);
    expect(await rig.deploy({ api: 'on-3000:2' })).toMatchObject({ code: 0 });
  });

  test('is taken back by --rollback-on-failure', async () => {
    const rig = await open(publish(80));
    expect(await deploy(rig, { ...publish(81), image: 'good:2' }, '--rollback-on-failure')).toMatchObject({ code: 1 });
    expect([rig.listRunning(), isAnswering(rig)]).toEqual([['good:1'], true]);
  });

  test('fails service update, but no scaling, restart or rollback', async () => {
    const rig = await open(publish(80));
    expect(await rig.update('web', '--image good:2 --publish-rm 80 --publish-add 8085:81')).toMatchObject({
      code: 1,
      text: expect.stringMatching(closed),
    });
    for (const line of ['scale shop_web=2', 'restart shop_web', 'rollback --to 1 shop_web'])
      expect(await rig.run(`service ${line}`), line).toMatchObject({ code: 0 });
    expect(isAnswering(rig)).toBe(true);
  });

  test('is awaited while the program starts, and then no longer checked', async () => {
    const rig = await open(publish(80));
    const slow = { ...publish(3000), image: 'slow:on-3000', 'x-progress-deadline': undefined };
    expect(await deploy(rig, slow)).toMatchObject({ code: 0 });
    expect(isAnswering(rig)).toBe(true);
    const checks = rig.world.agents.map(({ programs }) => vi.spyOn(programs, 'check'));
    await rig.world.pass(30_000);
    expect(checks.flatMap(({ mock }) => mock.calls)).toEqual([]);
  });

  test('fails nothing if it was closed before, or if the node cannot check it', async () => {
    const rig = await open(publish(79));
    expect(await deploy(rig, { ...publish(81), image: 'good:2' })).toMatchObject({ code: 0 });
    await deploy(rig, publish(80));
    for (const { programs } of rig.world.agents) programs.isFiltered = true;
    expect(await deploy(rig, { ...publish(81), image: 'good:3' })).toMatchObject({ code: 0 });
  });
});
