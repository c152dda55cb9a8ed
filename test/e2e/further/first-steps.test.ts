/** The README's path from top to bottom, and then docs/from-swarm.md with a volume and Traefik. */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { dockerSocket } from '../../../src/model/api-socket.ts';
import { findProgram } from '../../../src/worker/system/programs.ts';
import { pushImage } from '../../fixtures/images.ts';
import { buildTraefikImage } from '../../fixtures/traefik.ts';
import type { Block } from '../../support/markdown.ts';
import { traefikProgram } from '../../support/traefik.ts';
import { beCalm } from '../cluster.ts';
import { blocksIn, Guide } from '../guide.ts';
import { execute, type Host, Hosts } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

const traefik = traefikProgram();
let hosts: Hosts;
let manager: Host;
let guide: Guide;

/** The blocks of a section of from-swarm.md. A folder of this machine stands in for the Swarm node. */
function readSection(heading: string): readonly Block[] {
  return blocksIn('docs/from-swarm.md', heading).map(({ kind, text }) => ({
    kind,
    text: text
      .replace(/ssh root@old1 (?=')/g, 'sh -c ')
      .replaceAll('ssh root@old1 ', '')
      .replaceAll('/var/lib/docker', join(hosts.dir, 'docker'))
      .replaceAll('/run/tscluster/tscluster.sock', manager.socket),
  }));
}

function writeStack(services: object, volumes = {}): string {
  const path = join(hosts.dir, 'shop.yml');
  writeFileSync(path, JSON.stringify({ version: '3.8', services, volumes }));
  return path;
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'fst', network: '10.203.113', count: 4 });
  manager = hosts.host(2);
  guide = new Guide(hosts);
  await serveLocalImages(hosts);
  await Promise.all(hosts.hosts.slice(0, 3).map((host) => host.start()));
  // These hosts have no sshd, so the steps by hand stand in for `install`.
  await guide.follow(blocksIn('docs/install.md', 'Forming a cluster by hand'));
  await manager.ok(['update', '--node-grace', '20s']);
});
afterAll(() => hosts?.down());

test("the README's path leads through a service to a dead node", async () => {
  const [install] = blocksIn('README.md', 'Install');
  // `releases/npm` and the guests run the lines before this one.
  await guide.run('laptop', /export .*/.exec(install.text)[0]);
  for (const heading of ['Run a service', 'Lose a node']) await guide.follow(blocksIn('README.md', heading));
  await guide.follow([{ kind: 'test', text: 'power on host1' }]);
  await manager.ok(beCalm);
  await guide.run('laptop', 'tscluster service rm web');
});

test('a volume comes from Swarm and goes back, with its owners and without outdated files', async () => {
  const data = join(hosts.dir, 'docker/volumes/shop_data/_data');
  mkdirSync(data, { recursive: true });
  for (const name of ['rows', 'outdated']) writeFileSync(join(data, name), 'old\n');
  for (const name of ['.', 'rows', 'outdated']) chownSync(join(data, name), 999, 999);
  chmodSync(data, 0o700);
  const db = { image: 'busybox', command: 'sleep 86400', init: true, user: '999', volumes: ['data:/data'] };
  writeStack({ db }, { data: {} });

  await guide.follow(readSection('Move a cluster'));
  await manager.ok(['exec', 'shop_db', 'sh', '-c', 'echo new >> /data/rows && rm /data/outdated']);
  await guide.follow(readSection('Going back to Swarm'));

  expect(readdirSync(data)).toEqual(['rows']);
  expect(readFileSync(join(data, 'rows'), 'utf8')).toBe('old\nnew\n');
  expect(statSync(data)).toMatchObject({ uid: 999, mode: 0o40700 });
  expect(statSync(join(data, 'rows')).uid).toBe(999);
});

test.skipIf(traefik === undefined)("Traefik serves by its labels, with Docker's path for the socket", async () => {
  await pushImage(hosts.mirrors[0], 'library/traefik:v3.7', buildTraefikImage(traefik));
  const [file, ...steps] = readSection('Your Traefik stack');
  expect(file.text).toContain(`- ${dockerSocket}:`);
  // These hosts see the machine's files, and Traefik must not reach a Docker Engine there.
  const text = existsSync(dockerSocket) ? file.text.replace(dockerSocket, manager.socket) : file.text;
  await guide.follow([{ ...file, text }, ...steps]);
  expect(await manager.ok(['stack', 'deploy', '-c', '-', 'edge'], text)).toContain('0 new, 0 changed');
  await manager.ok(['stack', 'rm', 'edge']);
});

test.skipIf(findProgram('docker') === undefined)("Docker's client drops our keys, and keeps our labels", async () => {
  const deploy = (keys: object) => {
    const file = writeStack({ web: { image: 'nginx', ...keys }, db: { image: 'nginx' } });
    return execute('docker', ['-H', `unix://${manager.socket}`, 'stack', 'deploy', '-c', file, 'keys']);
  };
  const readLabels = () => manager.ok(['service', 'inspect', '--format', '{{json .Spec.Labels}}', 'keys_web']);
  const route = 'shop.example.com:80,tls=internal';

  const dropped = await deploy({ 'x-routes': [route], depends_on: ['db'] });
  expect(dropped).toMatchObject({ code: 0, stderr: expect.not.stringContaining('x-routes') });
  expect(await readLabels()).not.toContain('tscluster.');
  const refused = await deploy({ depends_on: { db: { condition: 'service_started' } } });
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('depends_on') });
  await deploy({ deploy: { labels: { 'tscluster.routes': route } } });
  expect(await manager.ok(['route', 'ls'])).toContain('shop.example.com');
});
