/**
 * An upgrade from 0.5.0 after a failed migration. That release stored the new specs and only kept
 * their tasks from starting, without a record of why. The new code must not start after the upgrade.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { beCalm, formCluster } from '../cluster.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';
import { commitOf, connectPrevious, hasPreviousCommit, previousProgram } from '../previous-version.ts';

let hosts: Hosts;
afterAll(() => hosts?.down());

const getJournal = () => join(hosts.dir, 'starts');

/** Returns the releases that have started since the last call, as their containers have noted. */
function takeStarts(): readonly string[] {
  const lines = readFileSync(getJournal(), 'utf8').split('\n').filter(Boolean);
  writeFileSync(getJournal(), '');
  return [...new Set(lines)].sort();
}

/** In a broken release, a migration holds `worker`, and `api` holds `web` and the job `cleanup`. */
function deploy(asked: Pick<Host, 'cli'>, release: number, isBroken = false) {
  const describe = (name: string, rest: string, more = {}) => ({
    image: 'busybox',
    command: ['sh', '-c', `echo ${name}:${release} >>/starts; ${rest}`],
    volumes: [`${getJournal()}:/starts`],
    stop_grace_period: '0s',
    'x-drain-delay': '0s',
    deploy: { update_config: { monitor: '1s', failure_action: 'rollback' }, rollback_config: { monitor: '1s' } },
    ...more,
  });
  const once = { restart: 'no', deploy: { mode: 'replicated-job' } };
  const afterApi = { depends_on: { api: { condition: 'service_healthy' } } };
  const healthcheck = { test: 'test -e /up', interval: '1s', start_period: '1m', start_interval: '1s' };
  const services = {
    migrate: describe('migrate', String(!isBroken), once),
    worker: describe('worker', 'sleep 1d', {
      depends_on: { migrate: { condition: 'service_completed_successfully' } },
    }),
    api: describe('api', isBroken ? 'false' : 'touch /up; sleep 1d', { healthcheck }),
    web: describe('web', 'sleep 1d', afterApi),
    cleanup: describe('cleanup', 'true', { ...once, ...afterApi }),
  };
  return asked.cli(['stack', 'deploy', '--wait', '-c', '-', 'shop'], JSON.stringify({ services }));
}

test.skipIf(!hasPreviousCommit(commitOf['0.5.0']))(
  'a release that 0.5.0 has held starts only with a deploy',
  async () => {
    hosts = await Hosts.up({ prefix: 'hup', network: '10.203.102', count: 1 });
    const [previous] = await Promise.all([previousProgram(commitOf['0.5.0']), serveLocalImages(hosts)]);
    const host = hosts.host(1);
    const run = (line: string) => host.cli(line.split(' '));
    const old = connectPrevious(previous, host);
    writeFileSync(getJournal(), '');
    await host.startEngine(process.execPath, [previous, 'daemon', ...host.daemonFlags]);
    await formCluster(hosts, 1);
    await host.ok(beCalm);
    expect(await deploy(old, 1)).toMatchObject({ code: 0 });
    takeStarts();
    for (const release of [2, 3]) {
      expect(await deploy(old, release, true)).toMatchObject({ code: 1 });
      expect(takeStarts()).toEqual(['api:1', `api:${release}`, `migrate:${release}`]);
    }

    await host.stop();
    await host.start();
    await until('it leads again', () => host.ok(beCalm));
    expect(await run('stack restart shop')).toMatchObject({ code: 0 });
    expect(takeStarts()).toEqual(['api:1', 'web:1', 'worker:1']);
    expect(await deploy(host, 4)).toMatchObject({ code: 0 });
    expect(takeStarts()).toEqual(['api:4', 'cleanup:4', 'migrate:4', 'web:4', 'worker:4']);
  },
);
