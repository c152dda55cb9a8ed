/** From a changed file to running tasks. */
import { randomBytes } from 'node:crypto';
import type { ApiTask } from '../../src/client/index.ts';
import { until } from '../../test/e2e/hosts.ts';
import { Laptop } from '../../test/e2e/laptop.ts';
import { get } from '../../test/e2e/truth.ts';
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
