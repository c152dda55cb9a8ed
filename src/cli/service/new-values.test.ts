import { expect, test } from 'vitest';
import { file, project, says } from '../testing/project.ts';

const zone = (name: string) => ({ 'x-schedule': '0 12 * * *', 'x-schedule-timezone': name });
const sysctl = (name: string) => ({ sysctls: { [name]: 1 } });
const stackWith = (keys: object) => file({ a: { image: 'x', ...keys }, b: { image: 'x' } });

test.each([
  ...['BST', 'IST', 'pst'].map((name) => [zone(name), /is an abbreviation.*Europe\/London/] as const),
  ...['vm.max_map_count', 'fs/file-max', 'kernel.shmmax.x'].map(
    (name) => [sysctl(name), /set it on each node/] as const,
  ),
  [{ hostname: '{{.Service.ID}}-{{.Task.Name}}-worker' }, /gives at least 66 characters, and Linux allows 64/],
])('%j is refused before any write', async (keys, refusal) => {
  const app = await project(stackWith(keys));
  expect(await app.deploy()).toMatchObject(says(1, refusal));
  expect(app.view().serviceByName('app_b')).toBeUndefined();
});

test.each([
  ...['UTC', 'CET', 'Europe/London', 'Etc/GMT+3', 'EST5EDT'].map(zone),
  ...['net/core/somaxconn', 'kernel.sem', 'kernel.shmmax', 'fs.mqueue.msg_max', 'kernel.domainname'].map(sysctl),
  { hostname: '{{.Service.ID}}-{{.Task.Name}}-work' },
  { hostname: '{{.Node.Hostname}}-{{.Task.Slot}}' },
])('%j passes', async (keys) => {
  expect(await (await project(stackWith(keys))).deploy()).toMatchObject({ code: 0 });
});

test.each([
  [zone('CET'), zone('BST'), 'CET', 'BST', '--schedule-timezone IST'],
  [sysctl('kernel.sem'), sysctl('vm.swappiness'), 'kernel.sem', 'vm.swappiness', '--sysctl-add vm.overcommit_memory=1'],
])('a service that has such a value can be changed otherwise: %j', async (good, bad, from, to, another) => {
  const app = await project(stackWith(good));
  await app.deploy();
  const stored = JSON.parse(JSON.stringify(app.view().serviceByName('app_a')).replaceAll(from, to));
  await app.api.node.store.transact((tx) => tx.update('service', stored));
  expect((await app.run('service inspect app_a')).stdout).toContain(to);
  expect(await app.run('service update -d --label-add a=b app_a')).toMatchObject({ code: 0 });
  app.write(stackWith({ ...bad, user: 'u' }));
  expect(await app.deploy()).toMatchObject({ code: 0 });
  expect(await app.run(`service update -d ${another} app_a`)).toMatchObject(says(1, /abbreviation|whole host/));
});
