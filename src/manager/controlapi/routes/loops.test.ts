import { expect, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { routed, routeWorld } from '../../certificates/testing/world.ts';

test.each([
  'host=a.example,redirect=/app',
  'host=a.example,path=/blog,redirect=/blog/new',
  'host=a.example,redirect=https://a.example/?x',
  'host=a.example,redirect=/apps a.example/app:80',
])('%s is refused, by a plan too', async (routes) => {
  const { deploy, control } = await routeWorld(new VirtualClock());
  await expect(deploy('web', routes)).rejects.toThrow('would redirect to itself');
  const services = [{ spec: routed('web', routes) }];
  await expect(control.call('plan.check', { services })).rejects.toThrow('would redirect to itself');
});

test.each([
  'host=a.example,redirect=/app a.example/app:80',
  'host=a.example,path=/blog,redirect=/blogs',
  'host=a.example,path=/blog/old,redirect=/blog',
  'host=a.example,redirect=https://a.example:8443/',
  'host=a.example,redirect=b.example/app',
])('%s passes', async (routes) => {
  const { deploy } = await routeWorld(new VirtualClock());
  await expect(deploy('web', routes)).resolves.toBeDefined();
});
