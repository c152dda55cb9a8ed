/** Requests that fail while six replicas spread from one host to three. Swarm cannot rebalance. */
import { failuresOf, Load } from '../../test/e2e/load.ts';
import { setAvailability } from '../../test/e2e/storms.ts';
import type { Ground } from './subject.ts';

const port = 8090;

export async function rebalance({ orchestrator, leader, hosts, image }: Ground): Promise<Record<string, number>> {
  if (orchestrator === 'swarm') return {};
  const others = hosts.hosts.filter((host) => host !== leader);
  await setAvailability(leader, 'pause', others);
  const flags = `--name spread --replicas 6 -p ${port}:80 --init --health-interval 500ms --update-monitor 1s`.split(
    ' ',
  );
  const serve = ['sh', '-c', 'echo $HOSTNAME ok >/index.html; exec httpd -f -h /'];
  await leader.ok(['service', 'create', ...flags, '--health-cmd', 'wget -qO- 127.0.0.1', image, ...serve]);
  await setAvailability(leader, 'active', others);
  const load = new Load(
    undefined,
    hosts.hosts.map(({ address }) => ({ kind: 'http', host: address, port })),
  );
  await load.phase('before');
  const { stdout, stderr } = await leader.cli(['rebalance']);
  await load.phase('after');
  const lost = failuresOf(await load.stop()).length;
  await leader.ok(['service', 'rm', 'spread']);
  if (!stdout.includes('Moved 4 tasks')) throw new Error(`tscluster rebalance: ${stdout}${stderr}`);
  return { 'rebalance lost': lost };
}
