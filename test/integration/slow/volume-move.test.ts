/** The commands around `volume move`, on `tscluster dev`. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm, running } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';
import { until } from '../../e2e/hosts.ts';

let dev: DevHosts;
const cli = (line: string) => dev.hosts[0].cli(line.split(' '));
const ok = (line: string) => dev.hosts[0].ok(line.split(' '));
const copies = () => ok('volume ls --format {{.Node}}:{{.UsedBy}}');

beforeAll(async () => {
  dev = await DevHosts.up(3);
  await dev.hosts[0].ok(beCalm);
  await ok('service create -d --name db --constraint node.hostname==n1 --mount source=data,target=/data redis');
  // The claim is there before the folder, which a move needs.
  await until('n1 reports it', async () => /db\.1/.exec((await cli('volume move --dry-run data n2')).stderr)?.[0]);
  expect(await ok('volume move data n1')).toContain('is on node n1 already');
});
afterAll(() => dev?.down('SIGKILL'));

test('a reason that all other nodes share is said once', async () => {
  const { stdout, stderr } = await cli('node update --dry-run --availability drain n1');
  expect(stdout + stderr).toContain('cannot move: db.1: scheduling constraints not satisfied on 2 nodes\n');
});

test.each([
  ['nothing n2', 'no node has a local volume "nothing"'],
  ['data n9', 'n9 not found'],
  ['data n2', 'cannot move: db.1: scheduling constraints not satisfied on node n2'],
  ['--dry-run data n2', 'cannot move: db.1'],
])('volume move %s is refused', async (words, why) => {
  expect(await cli(`volume move ${words}`)).toMatchObject({ code: 1, stderr: expect.stringContaining(why) });
});

test('a dry run changes nothing, and each move leaves an old copy', async () => {
  await ok('service update -d --constraint-rm node.hostname==n1 db');
  expect(await ok('volume move --dry-run data n2')).toContain('from node n1 to n2; db.1 would stop');
  expect(await copies()).toBe('n1:db.1\n');
  await ok('volume move data n2');
  await ok('volume move data n3');
  await expect.poll(() => running(dev.hosts[0], 'db')).toMatchObject([{ node: 'n3' }]);
  expect(await copies()).toBe('n1:(old copy)\nn2:(old copy)\nn3:db.1\n');
  expect((await cli('service ls')).stderr).toBe('');
});

test('prune keeps an old copy once the real one is gone, and rm --node deletes it', async () => {
  await ok('service scale -d db=0');
  await expect.poll(async () => (await cli('volume rm --node n3 data')).code).toBe(0);
  expect(await ok('volume prune --force')).not.toContain('Deleted');
  await ok('volume rm --node n1 data');
  expect(await copies()).toBe('n2:(old copy)\n');
});
