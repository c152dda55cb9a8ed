/** From a folder to an HTTPS address that survives its host. It needs real containers. */
import { join } from 'node:path';
import { beQuick, running } from '../../test/e2e/cluster.ts';
import { type Host, type Hosts, projectDir, until } from '../../test/e2e/hosts.ts';
import { Laptop } from '../../test/e2e/laptop.ts';

/** Three steps, each with its name, its title, and work that returns what to show. */
export async function ownImage(
  hosts: Hosts,
  step: (name: string, title: string, work: () => Promise<string>) => Promise<void>,
): Promise<void> {
  const laptop = await Laptop.up(hosts);
  const [first, worker] = [hosts.host(1), hosts.host(4)];
  const fetchFrom = ({ address }: Host) =>
    until('https://shop.internal/', async () => {
      const curl = `curl -fsS -m 1 --cacert root.pem --resolve shop.internal:443:${address} https://shop.internal/`;
      const page = await laptop.ok(curl);
      return page.includes('Built from a folder') ? page : undefined;
    });

  await step('build', 'In stacks/shop: tscluster stack deploy --build shop. No registry gets the image', async () => {
    // The task has to begin on a manager, so that a copy of the image dies with it.
    await first.ok(['node', 'update', '--availability', 'pause', worker.name]);
    const folder = join(projectDir, 'stacks/shop');
    await laptop.ok(`cd "${folder}" && tscluster stack deploy --build --builder buildah shop`);
    await first.ok(['node', 'update', '--availability', 'active', worker.name]);
    return first.ok(['image', 'ls', '--filter', 'reference=shop/web']);
  });

  const [task] = await running(first, 'shop_web');
  const victim = hosts.hosts.find(({ name }) => name === task?.node);
  if (victim === undefined) throw new Error('shop_web runs on no host');
  const other = hosts.host(victim === first ? 2 : 1);
  await step('https', `https://shop.internal/ through ${other.name}, verified with tscluster route ca`, async () => {
    laptop.write({ 'root.pem': await until('the root', () => other.ok(['route', 'ca'])) });
    return fetchFrom(other);
  });

  await other.ok(beQuick);
  await step('survive', `The manager ${victim.name} loses power, and with it the only task of shop`, async () => {
    await victim.losePower();
    const page = await fetchFrom(other);
    return `${await other.ok(['service', 'ps', 'shop_web'])}https://shop.internal/ answers again:\n${page}`;
  });
  await victim.start(['--boot-id', 'second']);
}
