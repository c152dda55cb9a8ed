/** Breaks the product on purpose, to show that each check of one build can fail, also beside its exceptions. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import * as outcomes from '../../../src/releases/deploy-outcome.ts';
import * as waits from '../../../src/releases/next.ts';
import * as offers from '../../../src/releases/rollback/rollback-advice.ts';
import * as returning from '../../../src/releases/rollback/stack-return.ts';
import { completed, describeServer, describeShop } from '../releases/rig.ts';
import * as invariant from '../waiting-writes.ts';
import { listFindings } from './checks.ts';
import type { Action, Ending, List } from './list.ts';
import { playList } from './player.ts';

const { findNextWait } = waits;
const { findDeployOutcome } = outcomes;
const { findReturn } = returning;

afterEach(() => void vi.restoreAllMocks());

const run = (line: string, stdin?: string): Action[] => [{ does: 'run', line, stdin }];
const tenMinutes: Action[] = [{ does: 'mend' }, { does: 'wait', seconds: 600 }];

function deploy(migrate: string, web: string): Action[] {
  return [{ does: 'deploy', flags: '--wait', changes: { migrate: { image: migrate }, web: { image: web } } }];
}

function refuseUntilMend(part: string, key: string): Action {
  return { does: 'refuse', part, keys: [key], isPassing: true };
}

/** Returns a list for a database, a migration that is tried until it passes, and a site that stops first. */
function describeList(steps: readonly Action[][], required = true): List {
  const { db, migrate } = describeShop();
  const needs = { depends_on: { migrate: { ...completed, required } }, secrets: ['pw'] };
  const web = describeServer('web:1', needs, { order: 'stop-first', failure_action: 'pause' });
  const services = { db, migrate: { ...migrate, restart: undefined }, web };
  return { timing: 1, looksUp: false, services, volumes: {}, steps: steps.map((actions) => ({ kind: '', actions })) };
}

async function find(list: List, spoil = (ending: Ending) => ending): Promise<string[]> {
  const { ending } = await playList(list);
  return listFindings(list, spoil(ending)).map(({ check, text }) => `${check}: ${text}`);
}

describe('no code before its migration', () => {
  const slow = [deploy('slow:2', 'web:2')];

  test('a release that waits for its migration passes', async () => {
    expect(await find(describeList(slow))).toEqual([]);
  });

  test('code may start after an optional migration has failed', async () => {
    expect(await find(describeList([deploy('bad:2', 'web:2')], false))).toEqual([]);
  });

  test.each([true, false])('a write that does not wait is found (required: %s)', async (required) => {
    // The simulator's own invariant would end the list first.
    vi.spyOn(invariant, 'checkWaitingWrites').mockReturnValue();
    vi.spyOn(waits, 'findNextWait').mockImplementation((view, service, now) =>
      service.next?.spec === undefined ? findNextWait(view, service, now) : undefined,
    );
    expect(await find(describeList(slow, required))).toContain('order: web starts web:2 before slow:2 has completed');
  });
});

describe('the exit code, the history and what runs', () => {
  const lateMigration = [[refuseUntilMend('once:2', 'migrate'), ...deploy('once:2', 'web:2')], tenMinutes];
  const crash = [deploy('once:2', 'bad:2'), tenMinutes];

  test.each([
    ['a migration that passes after its deploy has failed', lateMigration],
    ['a release that crashes', crash],
    ['a written service that recovers', [[refuseUntilMend('web:2', 'web'), ...deploy('once:2', 'web:2')], tenMinutes]],
    ['a stopped stack', [run('stack stop shop'), deploy('once:2', 'bad:2'), run('stack start shop'), tenMinutes]],
    [
      'a stopped stack whose site starts before its migration',
      [run('stack stop shop'), deploy('once:2', 'web:2'), run('service start shop_web'), run('stack start shop')],
    ],
  ])('%s passes', async (_, steps) => {
    expect(await find(describeList(steps))).toEqual([]);
  });

  test.each([
    ['a site that runs', lateMigration, 1],
    ['a stopped site', [run('service stop shop_web'), ...lateMigration, run('service start shop_web')], 2],
  ])('a failed release that reaches %s is found', async (_, steps, number) => {
    vi.spyOn(waits, 'isFinal').mockReturnValue(false);
    const finding = `agreement: the deploy of step ${number} has failed, but web starts web:2 afterwards`;
    expect(await find(describeList(steps))).toContain(finding);
  });

  test('a history that calls a crash worked is found', async () => {
    vi.spyOn(outcomes, 'findDeployOutcome').mockImplementation((...question) => {
      const outcome = findDeployOutcome(...question);
      return outcome.state === 'failed' ? { state: 'worked', services: [] } : outcome;
    });
    expect(await find(describeList(crash))).toContain(
      'agreement: the deploy of step 1 counts as worked, but web is down',
    );
  });

  test('a history that calls a good release failed is found', async () => {
    vi.spyOn(outcomes, 'findDeployOutcome').mockImplementation((view, services, record, ...rest) => {
      const outcome = findDeployOutcome(view, services, record, ...rest);
      return outcome.state === 'worked' && record.number > 1 ? { state: 'failed', services: ['shop_web'] } : outcome;
    });
    const finding = 'agreement: the deploy of step 1 exits with 1, but all its services serve';
    expect(await find(describeList([deploy('once:2', 'web:2')]))).toEqual([finding]);
  });

  test.each([
    ['bad:2', 0, 'failed'],
    ['web:2', 1, 'worked'],
  ])('a client that deploys %s and exits with %i is found', async (image, code, stored) => {
    const spoil = ({ outcomes: [outcome], ...rest }: Ending) => ({
      ...rest,
      outcomes: [{ ...outcome, commands: [{ ...outcome.commands[0], code }] }],
    });
    const finding = `agreement: the deploy of step 1 exits with ${code}, but its row says ${stored}`;
    expect(await find(describeList([deploy('once:2', image)]), spoil)).toContain(finding);
  });
});

describe('the way back', () => {
  const steps = [deploy('once:2', 'web:2'), deploy('once:3', 'web:3'), run('secret update shop_pw -', 'second')];
  const rollback = describeList([...steps, run('stack rollback shop')]);
  const advice = describeList([deploy('once:2', 'bad:2'), [{ does: 'follow the advice' }]]);
  const mutateReturn = (mutant: typeof findReturn) => vi.spyOn(returning, 'findReturn').mockImplementation(mutant);

  test('a rollback that keeps the migration and names the kept password passes', async () => {
    expect(await find(rollback)).toEqual([]);
  });

  test.each([
    [
      'a service goes a deploy too far',
      () => mutateReturn((stack, one, to) => findReturn(stack, one, one.spec.Name === 'shop_web' ? 1 : to)),
      'web has web:1 second x1, but had web:2 first x1',
    ],
    [
      'the password stays without a word',
      () => mutateReturn((...question) => ({ spec: findReturn(...question).spec })),
      'web has web:2 second x1, but had web:2 first x1',
    ],
    [
      'a service gets a size that it never had',
      () =>
        mutateReturn((...question) => {
          const way = findReturn(...question);
          const Mode = { Replicated: { Replicas: 3 } };
          return question[1].spec.Name === 'shop_web' ? { ...way, spec: { ...way.spec, Mode } } : way;
        }),
      'web has web:2 second x3, but had web:2 first x1',
    ],
    [
      'the migration goes back too',
      () => vi.spyOn(outcomes, 'collectOneTime').mockReturnValue(new Set()),
      'migrate has once:2 x1, but had once:3 x1',
    ],
  ])('it is found if %s', async (_, mutate, text) => {
    mutate();
    expect(await find(rollback)).toContain(`return: ${text} in deploy 2`);
  });

  test('advice that brings the site back passes', async () => {
    expect(await find(advice)).toEqual([]);
  });

  test('a deploy that leaves the site down and advises nothing is found', async () => {
    vi.spyOn(offers, 'isRollbackOffered').mockReturnValue(false);
    vi.spyOn(offers, 'adviseRollback').mockReturnValue([]);
    expect(await find(advice)).toEqual(['advice: web is down without advice']);
  });
});
