/** A site moves to a host whose certificate is late. */
import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { formatRoute } from '../../model/routes/route.ts';
import { listServedRoutes } from '../../model/routes/waiting-redirects.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { FakeCa, fakeDirectory } from './testing/fake-ca.ts';
import { routeWorld, thumbprintFor } from './testing/world.ts';

const redirect = 'host=old.test,redirect=new.test';

async function world() {
  const clock = new VirtualClock();
  const cluster = await routeWorld(clock);
  const ca = new FakeCa(clock, (name) => thumbprintFor(cluster.view, name));
  ca.elsewhere.add('new.test');
  await cluster.set({ 'tscluster.acme-directory': fakeDirectory });
  await cluster.secret('staff', 'ann:pw');
  cluster.lead(ca);
  const deploy = async (name: string, routes: string, stack = 'shop', more = {}) => {
    await cluster.deploy(name, routes, { Labels: { [stackLabel]: stack, ...more } });
    await clock.advance(20_000);
  };
  const listOld = () =>
    listServedRoutes(cluster.view)
      .filter(({ route }) => route.host === 'old.test')
      .map(({ service, route }) => `${service.spec.Name} ${formatRoute(route)}`);
  return { ...cluster, clock, ca, deploy, listOld };
}

test("the old host serves all of the target's routes with their rules, until the certificate is there", async () => {
  const { deploy, listOld, ca, clock } = await world();
  await deploy('web', 'old.test:80');
  await deploy('admin', 'new.test/admin:81,auth=staff host=new.test,path=/a,redirect=/admin');
  await deploy('web', `new.test:80 ${redirect}`);
  expect(listOld()).toEqual([
    'web old.test:80',
    'admin old.test/admin:81,auth=staff',
    'admin host=old.test,path=/a,redirect=old.test/admin',
  ]);
  ca.elsewhere.clear();
  await clock.advance(60_000);
  expect(listOld()).toEqual([`web ${redirect}`]);
});

test('it goes on when the history has forgotten the move', async () => {
  const { deploy, listOld } = await world();
  await deploy('web', 'old.test:80');
  for (let release = 0; release < 15; release++)
    await deploy('web', `new.test:80 ${redirect}`, 'shop', { release: `${release}` });
  expect(listOld()).toEqual(['web old.test:80']);
});

test('the other routes of the old host keep their paths', async () => {
  const { deploy, listOld } = await world();
  await deploy('web', 'old.test:80');
  await deploy('other', 'old.test/api:80,auth=staff', 'other');
  await deploy('web', `new.test:80 new.test/api/v2:80 ${redirect}`);
  expect(listOld()).toEqual(['web old.test:80', 'other old.test/api:80,auth=staff']);
});

test.each([
  ['', 'new.test:80', 'web old.test:80,tls=off'],
  [',auth=staff', 'new.test:80,auth=staff', 'web old.test:80,tls=off,auth=staff'],
  ['', 'new.test:80,auth=staff', `web ${redirect},tls=off`],
])('a host without TLS asks for a password only if it did before: %s to %s', async (before, target, served) => {
  const { deploy, listOld } = await world();
  await deploy('web', `old.test:80,tls=off${before}`);
  await deploy('web', `${target} ${redirect},tls=off`);
  expect(listOld()).toEqual([served]);
});

test('a host that has never served redirects at once, also after further deploys', async () => {
  const { deploy, listOld, served } = await world();
  for (const release of ['1', '2', '3']) await deploy('web', `new.test:80 ${redirect}`, 'shop', { release });
  expect([served('old.test') !== undefined, listOld()]).toEqual([true, [`web ${redirect}`]]);
});

test("another stack's host is never served in its place", async () => {
  const { deploy, listOld } = await world();
  await deploy('web', 'old.test:80');
  await deploy('other', 'new.test:80', 'other');
  await deploy('web', redirect);
  expect(listOld()).toEqual([`web ${redirect}`]);
});
