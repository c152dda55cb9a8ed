/**
 * The root is replaced under load while a node is off and the leader fails, then once more by
 * Docker's own client.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { ApiNode, ApiSwarm } from '../../src/client/index.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { beCalm, containerMap, formCluster, leaderOf, running } from './cluster.ts';
import { execute, Hosts, until } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { failuresOf, Load } from './load.ts';
import { httpPort } from './matrix.ts';
import { get } from './truth.ts';

let hosts: Hosts;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsq', network: '10.95.0', count: 4 });
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  await formCluster(hosts, 3);
  await hosts.host(1).ok(beCalm);
});
afterAll(() => hosts?.down());

/**
 * Nodes by what they have: how many show a certificate of the newest root, how many trust nothing
 * else.
 */
async function progress() {
  const swarm = await get<ApiSwarm>(hosts.host(1), '/swarm');
  const nodes = await get<ApiNode[]>(hosts.host(1), '/nodes');
  const { TrustRoot, CertIssuerPublicKey } = swarm.TLSInfo ?? {};
  const own = nodes.map(({ Description }) => Description.TLSInfo);
  return {
    isOpen: swarm.RootRotationInProgress,
    renewed: own.filter((info) => info?.CertIssuerPublicKey === CertIssuerPublicKey).length,
    alone: own.filter((info) => info?.TrustRoot === TrustRoot).length,
  };
}

function reached(wanted: Partial<Awaited<ReturnType<typeof progress>>>) {
  return until(JSON.stringify(wanted), async () => {
    const now = await progress().catch(() => undefined); // no manager leads for a moment
    return Object.entries(wanted).every(([key, value]) => now?.[key as keyof typeof now] === value) ? true : undefined;
  });
}

test('no request is lost and no container touched while the root rotates, a node is off and the leader fails', async () => {
  const first = hosts.host(1);
  const [managers, worker] = [hosts.hosts.slice(0, 3), hosts.host(4)];
  const publish = ['--publish', `published=8080,target=${httpPort}`, '--constraint', 'node.role==manager'];
  await first.ok(['service', 'create', '-d', '--name', 'web', '--replicas', '3', ...publish, 'whoami']);
  await until('web runs', async () => ((await running(first, 'web')).length === 3 ? true : undefined));
  const [root, token] = [await first.ok(['ca']), await first.ok(['join-token', '-q', 'worker'])];
  const before = await containerMap(hosts);
  const load = new Load(
    undefined,
    managers.map(({ address }) => ({ kind: 'http', host: address, port: 8080 })),
  );
  await load.phase('before');

  await worker.stop();
  await load.phase('rotation');
  const begun = performance.now();
  await first.ok(['ca', '--rotate', '--detach']);
  const leader = await leaderOf(hosts, first);
  await leader.stop('SIGKILL');
  await leader.start();
  await reached({ isOpen: true, renewed: 3 });
  expect([await first.ok(['ca']), await first.ok(['join-token', '-q', 'worker'])]).toEqual([root, token]);
  const waited = performance.now();
  await worker.start();
  await reached({ isOpen: false, renewed: 4, alone: 4 });
  const ended = performance.now();
  await load.phase('after');

  expect(failuresOf(await load.stop())).toEqual([]);
  expect(await containerMap(hosts)).toBe(before);
  expect(await first.ok(['ca'])).not.toBe(root);
  expect(await first.ok(['join-token', '-q', 'worker'])).not.toBe(token);
  const seconds = (from: number, to: number) => ((to - from) / 1000).toFixed(1);
  process.stdout.write(
    `rotation: ${seconds(begun, waited)} s until all but the node that was off had followed, over a killed leader; ${seconds(waited, ended)} s from its return to the end\n`,
  );
});

describe("Docker's client", () => {
  const rotate = async (...args: readonly string[]) => {
    const before = await containerMap(hosts);
    const docker = ['-H', `unix://${hosts.host(1).socket}`, 'swarm', 'ca', '--rotate', ...args];
    const { code, stdout, stderr } = await execute(findProgram('docker') ?? '', docker);
    expect([code, stderr]).toEqual([0, '']);
    expect(await progress()).toEqual({ isOpen: false, renewed: 4, alone: 4 });
    expect(await containerMap(hosts)).toBe(before);
    return stdout.trim();
  };

  test('rotates the root, waits for all nodes and prints the new one', async () => {
    const printed = await rotate();
    expect(printed.endsWith((await hosts.host(1).ok(['ca'])).trim())).toBe(true);
  });

  test('rotates to a root that the user has made', async () => {
    const own = createAuthority(Date.now());
    const files = { cert: join(hosts.dir, 'own.pem'), key: join(hosts.dir, 'own.key') };
    writeFileSync(files.cert, own.certPem);
    writeFileSync(files.key, own.keyPem);
    await rotate('--ca-cert', files.cert, '--ca-key', files.key, '--cert-expiry', '48h0m0s');
    expect(await hosts.host(1).ok(['ca'])).toBe(own.certPem);
  });
});
