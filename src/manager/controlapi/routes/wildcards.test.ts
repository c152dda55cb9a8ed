import { expect, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { routed, routeWorld } from '../../certificates/testing/world.ts';

const world = () => routeWorld(new VirtualClock());
const wild = '*.a.example:80';
const publish = (more = {}) => ({
  EndpointSpec: { Ports: [{ Protocol: 'udp', TargetPort: 53, PublishedPort: 53, ...more }] },
});
const conflict = 'route *.a.example of service web needs port 53 for its certificate, and service dns publishes udp/53';

test('a wildcard and a published port 53 exclude each other, whichever comes second', async () => {
  const [one, other, plan] = [await world(), await world(), await world()];
  await one.deploy('web', wild);
  await expect(one.deploy('dns', 'd.example:80', publish())).rejects.toThrow(conflict);
  await other.deploy('dns', 'd.example:80', publish());
  await expect(other.deploy('web', wild)).rejects.toThrow(conflict);
  const services = [{ spec: routed('dns', 'd.example:80', publish()) }, { spec: routed('web', wild) }];
  await expect(plan.control.call('plan.check', { services })).rejects.toThrow(conflict);
});

test.each([
  [wild, { HostIP: '10.0.0.1' }],
  [wild, { PublishMode: 'host' }],
  [wild, { PublishedPort: 5353 }],
  [`${wild},tls=internal`, {}],
  ['a.example:80', {}],
])('%s may be served beside port 53 with %j', async (route, port) => {
  const { deploy, view } = await world();
  await deploy('web', route);
  await deploy('dns', 'd.example:80', publish(port));
  expect(view.count('service')).toBe(2);
});

test('a rollback may bring the two together, and later updates pass', async () => {
  const { deploy, control, view } = await world();
  await deploy('dns', 'd.example:80', publish());
  await deploy('dns', 'd.example:80');
  await deploy('web', wild);
  const { id, meta } = view.serviceByName('dns');
  await control.call('service.rollback', { id, version: meta.version, to: 1 });
  await deploy('web', '*.a.example:81');
  await deploy('dns', 'd.example:81', publish());
  expect(view.serviceByName('dns').spec.EndpointSpec.Ports).toHaveLength(1);
});
