/** The ports and networks that a deploy leaves open, by this client and the real API. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { TestApi } from '../../../api/testing/fake-node.ts';
import { encryptedAtInit } from '../../../model/networks/data-path.ts';
import { runCommand } from '../../testing/fake-daemon.ts';

async function makeCluster() {
  const api = await TestApi.make();
  const cwd = mkdtempSync(join(tmpdir(), 'tsc-cli-'));
  await api.app.listen({ path: join(cwd, 'api.sock') });
  onTestFinished(async () => {
    await api.app.close();
    rmSync(cwd, { recursive: true });
  });
  const { store } = api.node;
  const run = (line: string, ...files: object[]) => {
    const flags = files.flatMap((file, at) => {
      writeFileSync(join(cwd, `${at}.yml`), JSON.stringify(file));
      return ['-c', `${at}.yml`];
    });
    return runCommand([...line.split(' '), ...flags], { env: { TSCLUSTER_HOST: `unix://${cwd}/api.sock` }, cwd });
  };
  const deploy = (...files: object[]) => run('stack deploy app -d -q --prune --resolve-image never', ...files);
  return {
    store,
    run,
    deploy,
    diff: (...files: object[]) => run('stack diff app --resolve-image never', ...files),
    /** Deploys, expects success, and returns the notices. */
    async apply(...files: object[]) {
      const { code, stderr } = await deploy(...files);
      expect(code, stderr).toBe(0);
      return stderr;
    },
    listPorts: (key = 'a') =>
      (store.view.serviceByName(`app_${key}`)?.spec.EndpointSpec?.Ports ?? []).map(
        ({ HostIP = '*', PublishedPort = '', TargetPort }) => `${HostIP}:${PublishedPort}:${TargetPort}`,
      ),
  };
}

const makeFile = (a: object) => ({ services: { a: { image: 'x', ...a } }, secrets: { staff: { content: 'ann:pw' } } });
const makeSite = (rules: string, ports: unknown[] = ['8602:80'], port = 80) =>
  makeFile({ ports, 'x-routes': [`a.test:${port},tls=off${rules}`] });
const closing = /^WARNING: app_a: port \d+ is published only on 127\.0\.0\.1/m;

describe('a new port', () => {
  test.each([
    ['a known image', makeFile({ image: 'couchdb', ports: ['81:5984'] }), '81:5984'],
    ["a database's number", makeFile({ ports: ['5433:5432'] }), '5433:5432'],
    ['a number that the cluster chooses', makeFile({ ports: ['6379'] }), ':6379'],
    ['an empty address', makeFile({ ports: [':5433:5432'] }), '5433:5432'],
    ['udp', makeFile({ image: 'couchdb', ports: ['81:5984/udp'] }), '81:5984'],
    ['auth', makeSite(',auth=staff'), '8602:80'],
    ['allow', makeSite(',allow=192.0.2.1'), '8602:80'],
  ])('with %s is closed, stays closed, and opens with the printed line', async (_, file, numbers) => {
    const { apply, diff, listPorts } = await makeCluster();
    const said = await apply(file);
    expect([said, listPorts()]).toEqual([expect.stringMatching(closing), [`127.0.0.1:${numbers}`]]);
    expect(said.match(/WARNING: .* port/g)).toHaveLength(1);
    expect(await diff(file)).toMatchObject({ code: 0, stderr: expect.not.stringContaining('127.0.0.1') });
    await apply(file);
    expect(listPorts()).toEqual([`127.0.0.1:${numbers}`]);

    const override = { services: { a: { ports: [/write "(0\.0\.0\.0:\S+)" in its place/.exec(said)[1]] } } };
    expect(await apply(file, override)).not.toMatch(/only on 127.0.0.1 of|this database's port/);
    expect(listPorts()).toEqual([`*:${numbers}`]);
  });

  test('in host mode is closed, and opens with the printed key', async () => {
    const { apply, listPorts } = await makeCluster();
    const port = { target: 5432, published: 5432, mode: 'host' };
    expect(await apply(makeFile({ ports: [port] }))).toContain('add "host_ip: 0.0.0.0" to it');
    expect(listPorts()).toEqual(['127.0.0.1:5432:5432']);
    await apply(makeFile({ ports: [{ ...port, host_ip: '0.0.0.0' }] }));
    expect(listPorts()).toEqual(['*:5432:5432']);
  });

  test.each([
    [makeFile({ ports: ['0.0.0.0:5432:5432'] }), ['*:5432:5432']],
    [makeFile({ ports: ['[::]:5432:5432'] }), ['*:5432:5432']],
    [makeFile({ ports: ['10.0.0.1:5432:5432'] }), ['10.0.0.1:5432:5432']],
    [makeFile({ image: 'postgres', command: 'pgweb', ports: ['8081:8081'] }), ['*:8081:8081']],
    [makeFile({ ports: ['5433:5432'], deploy: { labels: ['tscluster.open-ports=5433'] } }), ['*:5433:5432']],
    [makeSite(''), ['*:8602:80']],
    [makeSite(',auth=staff', ['222:22', '8602:80/udp']), ['*:222:22', '*:8602:80']],
  ])('of %j is as the file says', async (file, ports) => {
    const { apply, listPorts } = await makeCluster();
    expect(await apply(file)).not.toContain('127.0.0.1');
    expect(listPorts()).toEqual(ports);
  });

  test('stays open through the output of stack config', async () => {
    const { run } = await makeCluster();
    expect((await run('stack config', makeFile({ ports: ['0.0.0.0:5432:5432'] }))).stdout).toContain(
      'host_ip: 0.0.0.0',
    );
  });

  test('stays closed when its service changes, without another warning', async () => {
    const { apply, listPorts } = await makeCluster();
    await apply(makeSite(',auth=staff'));
    expect(await apply(makeSite(',auth=staff,compress=true'))).toBe('');
    expect(listPorts()).toEqual(['127.0.0.1:8602:80']);
  });
});

describe('a port with an address', () => {
  const publish = (...ports: string[]) => makeFile({ ports });
  const [guarded, database] = [makeSite(',auth=staff'), { image: 'couchdb', ports: ['81:5984'] }];
  const two = ['10.0.0.1:8080:80', '127.0.0.1:8080:80'];

  test.each([
    ['its route goes', guarded, publish('8602:80'), ['127.0.0.1:8602:80']],
    ['its route loses auth', guarded, makeSite(''), ['127.0.0.1:8602:80']],
    ['it is no database', makeFile(database), makeFile({ ...database, 'x-database': false }), ['127.0.0.1:81:5984']],
    ['the file drops 127.0.0.1', publish('127.0.0.1:8080:80'), publish('8080:80'), ['127.0.0.1:8080:80']],
    ["the file drops a database's", publish('127.0.0.1:5433:5432'), publish('5433:5432'), ['127.0.0.1:5433:5432']],
    ['the file drops another', publish('10.0.0.1:5433:5432'), publish('5433:5432'), ['10.0.0.1:5433:5432']],
    ['the file drops two', publish(...two), publish('8080:80'), two],
    ['it gets another number', publish('127.0.0.1:8080:80'), publish('8081:80'), ['127.0.0.1:8081:80']],
    ['it gets another target', publish('127.0.0.1:8080:80'), publish('8080:81'), ['127.0.0.1:8080:81']],
    ['the cluster chooses its number', publish('127.0.0.1::80'), publish('80'), ['127.0.0.1::80']],
  ])('keeps it when %s, and opens with the printed line', async (_, before, after, ports) => {
    const { apply, diff, listPorts } = await makeCluster();
    await apply(before);
    const [, line] = /only on .* keeps its address.* write "(0\.0\.0\.0:\S+)"/.exec(await apply(after));
    expect([listPorts(), (await diff(after)).code]).toEqual([ports, 0]);
    expect(await apply(after, { services: { a: { ports: [line] } } })).not.toContain('only on');
    expect(listPorts()).toEqual([line.replace('0.0.0.0', '*')]);
  });

  test.each([
    ['its service is renamed', {}],
    ['another service takes it', { a: { image: 'x' } }],
  ])('keeps it when %s', async (_, others) => {
    const { apply, listPorts } = await makeCluster();
    await apply(publish('127.0.0.1:8080:80'));
    expect(await apply({ services: { ...others, b: { image: 'x', ports: ['8080:80'] } } })).toContain('keeps its');
    expect(listPorts('b')).toEqual(['127.0.0.1:8080:80']);
  });

  test('takes the one that the file names, and gives none to a port beside it', async () => {
    const { apply, listPorts } = await makeCluster();
    await apply(publish('127.0.0.1:8080:80'));
    expect(await apply(publish('10.0.0.1:8080:80', '8081:80', '8080:80/udp'))).toBe('');
    expect(listPorts().sort()).toEqual(['*:8080:80', '*:8081:80', '10.0.0.1:8080:80']);
  });

  test('loses it in a rollback to an open port', async () => {
    const { apply, listPorts, run } = await makeCluster();
    await apply(publish('8080:80'));
    await apply(publish('127.0.0.1:8080:80'));
    expect((await run('stack rollback -d --to 1 app')).code).toBe(0);
    expect([await apply(publish('8080:80')), listPorts()]).toEqual(['', ['*:8080:80']]);
  });
});

describe('an open port', () => {
  const database = makeFile({ ports: ['5432:5432'] });
  const openDatabase = makeFile({ ports: ['0.0.0.0:5432:5432'] });

  test('of a database stays open beside a fix of another service, with a warning that its line ends', async () => {
    const { apply, listPorts, store } = await makeCluster();
    await apply(openDatabase);
    const before = store.view.serviceByName('app_a').spec;
    const said = await apply(database, { services: { web: { image: 'x:2' } } });
    expect(store.view.serviceByName('app_a').spec).toEqual(before);
    const [, line] = /^WARNING: app_a: this database's port .*firewall.*write "(\S+)"/m.exec(said);
    expect(await apply(database, { services: { a: { ports: [line] } } })).not.toContain('WARNING');
    expect(listPorts()).toEqual(['127.0.0.1:5432:5432']);
  });

  test('of a database stays open when its service is renamed', async () => {
    const { apply, listPorts } = await makeCluster();
    await apply(openDatabase);
    await apply({ services: { b: database.services.a } });
    expect(listPorts('b')).toEqual(['*:5432:5432']);
  });

  test.each([
    ['gets another number', openDatabase, makeFile({ ports: ['5433:5432'] })],
    ['now leads to a database', makeFile({ ports: ['5432:80'] }), database],
    ['now bypasses auth', makeSite(''), makeSite(',auth=staff')],
    ['now bypasses a second rule', makeSite(',allow=::1', ['0.0.0.0:8602:80']), makeSite(',allow=::1,auth=staff')],
  ])('that %s is closed, and a rollback opens it', async (_, before, after) => {
    const { apply, listPorts, run } = await makeCluster();
    await apply(before);
    const ports = listPorts();
    expect(await apply(after)).toMatch(closing);
    expect(listPorts()).toEqual([expect.stringMatching(/^127\.0\.0\.1:/)]);
    expect((await run('stack rollback -d --to 1 app')).code).toBe(0);
    expect(listPorts()).toEqual(ports);
  });

  test.each([80, 3000])('that has bypassed auth before stays open, with the target %i', async (target) => {
    const { apply, listPorts } = await makeCluster();
    expect(await apply(makeSite(',auth=staff', ['0.0.0.0:8602:80']))).toContain('leads past the "auth"');
    expect(await apply(makeSite(',auth=staff,sticky=true', ['0.0.0.0:8602:80']))).toBe('');
    expect(await apply(makeSite(',auth=staff,compress=true', [`8602:${target}`], target))).toContain(
      'leads past the "auth"',
    );
    expect(listPorts()).toEqual([`*:8602:${target}`]);
  });
});

test.each([
  [['8080:80', '8081:81'], ['127.0.0.1:8080:80'], ['127.0.0.1:8080:80', '*:8081:81']],
  [['8080:80'], ['10.0.0.1:8080:80', '127.0.0.1:8080:80'], ['10.0.0.1:8080:80', '127.0.0.1:8080:80']],
  [['10.0.0.1:8080:80'], ['127.0.0.1:8080:80'], ['10.0.0.1:8080:80', '127.0.0.1:8080:80']],
  [['8080:80/udp'], ['127.0.0.1:8080:80'], ['*:8080:80', '127.0.0.1:8080:80']],
  [['0.0.0.0:8080:80'], ['8080:81'], ['*:8080:81']],
  [['0.0.0.0:8080:80'], ['127.0.0.1:8080:80'], ['127.0.0.1:8080:80']],
])('the ports %j with the override %j are %j', async (base, override, merged) => {
  const { apply, listPorts } = await makeCluster();
  await apply(makeFile({ ports: base }), makeFile({ ports: override }));
  expect(listPorts()).toEqual(merged);
});

describe('a network', () => {
  const makeNetwork = (entry: object, image = 'x') => ({ services: { a: { image } }, networks: { default: entry } });
  const encrypt = (encrypted: string) => ({ driver_opts: { encrypted } });
  const fixSubnet = (subnet: string) => ({ ipam: { config: [{ subnet }] } });

  test.each([
    [{}, { internal: true }, 'internal'],
    [{}, encrypt(''), 'encrypted'],
    [encrypt('false'), encrypt('true'), 'encrypted'],
  ])('with %j stops the deploy of %j before any write, and the printed name passes', async (before, after, key) => {
    const { apply, deploy, diff, store } = await makeCluster();
    await apply(makeNetwork(before));
    const service = store.view.serviceByName('app_a');
    const { code, stderr } = await deploy(makeNetwork(after, 'x:2'));
    expect([code, stderr]).toEqual([
      1,
      expect.stringContaining(`0.yml:1: networks.default: network app_default exists without "${key}"`),
    ]);
    expect(store.view.serviceByName('app_a')).toBe(service);
    expect(await diff(makeNetwork(after))).toMatchObject({ code: 1, stderr: expect.stringContaining('would stop') });
    expect(await apply(makeNetwork({ ...after, name: /"name: (\S+)"/.exec(stderr)[1] }))).not.toContain('WARNING');
  });

  test('with a fixed subnet needs another one with its new name', async () => {
    const { apply, deploy } = await makeCluster();
    await apply(makeNetwork(fixSubnet('10.9.0.0/24')));
    const { stderr } = await deploy(makeNetwork({ internal: true, ...fixSubnet('10.9.0.0/24') }));
    expect(stderr).toContain('give it "name: app_default-2", and another subnet');
    await apply(makeNetwork({ internal: true, name: 'app_default-2', ...fixSubnet('10.9.1.0/24') }));
  });

  test('without encryption only gets a warning on an encrypted data path', async () => {
    const { apply, store } = await makeCluster();
    await apply(makeNetwork({}));
    await store.transact((tx) => tx.update('cluster', { ...tx.cluster(), dataPath: encryptedAtInit }));
    expect(await apply(makeNetwork(encrypt('')))).toContain(
      'WARNING: network app_default differs from the file in encrypted',
    );
  });

  test.each([
    [{ internal: true }, {}, 'internal'],
    [encrypt(''), {}, 'encrypted'],
    [{}, { attachable: true }, 'attachable'],
    [{}, { labels: { team: 'a' } }, 'labels'],
    [{}, { driver_opts: { 'com.docker.network.driver.mtu': '1400' } }, 'driver_opts'],
    [fixSubnet('10.9.0.0/24'), fixSubnet('10.9.1.0/24'), 'ipam'],
  ])('with %j gets a warning for %j, also with -q, and stack diff exits with 1', async (before, after, key) => {
    const { apply, diff } = await makeCluster();
    await apply(makeNetwork(before));
    expect(await apply(makeNetwork(after))).toContain(`WARNING: network app_default differs from the file in ${key},`);
    expect((await diff(makeNetwork(after))).code).toBe(1);
  });

  test.each([
    [encrypt(''), encrypt('true')],
    [{}, encrypt('false')],
    [{ driver: 'bridge' }, { driver: 'bridge' }],
    [
      { internal: true, ...fixSubnet('10.9.0.0/24') },
      { internal: true, ...fixSubnet('10.9.0.0/24') },
    ],
    [{ enable_ipv6: true }, { enable_ipv6: true }],
  ])('with %j is the same as %j', async (before, after) => {
    const { apply, diff } = await makeCluster();
    await apply(makeNetwork(before));
    expect(await diff(makeNetwork(after))).toMatchObject({ code: 0, stderr: expect.not.stringContaining('WARNING') });
  });
});
