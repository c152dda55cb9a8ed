/** From a changed file to running tasks, and what a large image costs the daemons. */
import { createHash, randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { type ApiTask, createClient } from '../../src/client/index.ts';
import { manifestTypes } from '../../src/model/images/manifest.ts';
import { until } from '../../test/e2e/hosts.ts';
import { Laptop } from '../../test/e2e/laptop.ts';
import { get } from '../../test/e2e/truth.ts';
import { residentMb } from '../processes.ts';
import { median } from './report.ts';
import type { Ground } from './subject.ts';

/**
 * Both sides build with the same Docker Engine, update with the default settings, and use the
 * leader's socket. Swarm's registry is on the hosts' network. The first deploy does not count.
 */
export async function buildAndDeploy({ orchestrator, leader, hosts, image }: Ground): Promise<Record<string, number>> {
  const laptop = await Laptop.up(hosts);
  await laptop.startDocker();
  const isSwarm = orchestrator === 'swarm';
  const name = isSwarm ? `${hosts.outside}:5000/shop/web` : 'shop/web';
  const stack = `${isSwarm ? 'docker' : 'tscluster'} -H unix://${leader.socket} stack`;
  const deploy = isSwarm
    ? `docker build -t ${name} shop && docker push ${name} && ${stack} deploy -c shop/compose.yaml shop`
    : `${stack} deploy --build --builder docker --detach -c shop/compose.yaml shop`;
  laptop.write({
    'shop/Dockerfile': `FROM ${image}\nSTOPSIGNAL SIGKILL\nCMD ["sleep", "1000"]\nCOPY app /\n`,
    'shop/compose.yaml': `version: "3.8"\nservices: { web: { build: ., image: "${name}", deploy: { replicas: 3 } } }`,
  });
  const tasks = () => get<ApiTask[]>(leader, '/tasks');
  const times: number[] = [];
  while (times.length < 4) {
    const old = new Set((await tasks()).map(({ ID }) => ID));
    laptop.write({ 'shop/app': randomBytes(100_000) });
    const start = performance.now();
    await laptop.ok(deploy);
    await until('three new tasks', async () => {
      const fresh = (await tasks()).filter(({ ID, Status }) => !old.has(ID) && Status.State === 'running');
      return fresh.length === 3 || undefined;
    });
    times.push(performance.now() - start);
  }
  await laptop.ok(`${stack} rm shop`);
  await laptop.stopDocker();
  return { 'image deploy': median(times.slice(1)) ?? 0 };
}

/** The largest rise of any daemon, from the push until all three managers hold the image. */
export async function largeImage({ orchestrator, leader, hosts }: Ground): Promise<Record<string, number>> {
  if (orchestrator === 'swarm') return {};
  const layer = blobOf(Array(1_000).fill(randomBytes(1_000_000)));
  const settings = { os: 'linux', architecture: 'amd64', rootfs: { diff_ids: [layer.digest] } };
  const config = blobOf([Buffer.from(JSON.stringify(settings))]);
  const body = Buffer.from(JSON.stringify({ schemaVersion: 2, config, layers: [layer] }));
  const manifest = { ...blobOf([body]), mediaType: manifestTypes[1], body };
  const image = { ...manifest, config, layers: [layer], platforms: [], children: [] };
  const client = createClient({ socketPath: leader.socket });
  const before = hosts.hosts.map(({ pid }) => ({ pid, mb: residentMb(pid) }));
  let rise = 0;
  const sampler = setInterval(() => {
    rise = Math.max(rise, ...before.map(({ pid, mb }) => residentMb(pid) - mb));
  }, 20);
  try {
    await client.images.push(image, { repository: 'large', reference: 'latest' }, () => {});
    await until('three copies', async () =>
      (await client.images.listKept()).find(({ digest, holders }) => digest === image.digest && holders.length === 3),
    );
    await client.images.remove('large');
    return { 'image memory': rise };
  } finally {
    clearInterval(sampler);
    client.close();
  }
}

function blobOf(parts: readonly Buffer[]) {
  const hash = parts.reduce((sum, part) => sum.update(part), createHash('sha256'));
  const size = parts.reduce((sum, part) => sum + part.length, 0);
  return { digest: `sha256:${hash.digest('hex')}`, size, compression: undefined, read: () => Readable.from(parts) };
}
