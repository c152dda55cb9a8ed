import { expect, test } from 'vitest';
import { sameService } from '../equal.ts';
import { diffSpecs } from '../services/spec-diff.ts';
import type { ServiceSpec } from '../spec.ts';
import { inheritsStartFirst, readUpdateConfig } from './update-order.ts';

function site({ labels = {}, task = {}, container = {}, ...more } = {}): ServiceSpec {
  return {
    Name: 'web',
    Labels: { 'tscluster.routes': 'a.test:80,tls=off', ...labels },
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec: { Image: 'web', ...container }, ...task },
    ...more,
  };
}
const mounting = (mount: object) => ({ container: { Mounts: [{ Type: 'volume', Target: '/data', ...mount }] } });
const reserving = (Reservations: object) => ({ task: { Resources: { Reservations } } });

test.each([
  ['no settings', {}],
  ['the empty order of "docker stack deploy"', { UpdateConfig: { Parallelism: 2, Order: '' } }],
  ['the empty reservations that the API shows', reserving({ NanoCPUs: 0 })],
  ['reserved memory', reserving({ MemoryBytes: 1e9 })],
  ['reserved CPU', reserving({ NanoCPUs: 1e8 })],
  ['limits', { task: { Resources: { Limits: { MemoryBytes: 1e9 } } } }],
  ['one replica per node', { task: { Placement: { MaxReplicas: 1 } } }],
  ['global mode', { Mode: { Global: {} } }],
  ['a read-only volume', mounting({ Source: 'files', ReadOnly: true })],
  ['a tmpfs', mounting({ Type: 'tmpfs' })],
  ['an ingress port', { EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] } }],
  [
    'a reservation and the order start-first',
    { ...reserving({ NanoCPUs: 1 }), UpdateConfig: { Order: 'start-first' } },
  ],
])('a site with %s starts first', (_, keys) => {
  expect(readUpdateConfig(site(keys)).order).toBe('start-first');
  expect(inheritsStartFirst(site(keys), site(keys))).toBe(true);
});

test.each([
  ['the order stop-first', { UpdateConfig: { Order: 'stop-first' } }],
  ['one GPU', reserving({ GenericResources: [{ DiscreteResourceSpec: { Kind: 'gpu', Value: 1 } }] })],
  ['all GPUs', { labels: { 'tscluster.devices': 'nvidia.com/gpu=all' } }],
  ['a device', { labels: { 'tscluster.devices': '/dev/ttyUSB0' } }],
  ['a rule for devices', { labels: { 'tscluster.device-cgroup-rules': 'c 188:* rwm' } }],
  ['all devices, as a privileged one', { labels: { 'tscluster.privileged': 'true' } }],
  ['a writable volume', mounting({ Source: 'sqlite' })],
  ['a writable folder', mounting({ Type: 'bind', Source: '/srv' })],
  ['a host port', { EndpointSpec: { Ports: [{ TargetPort: 80, PublishMode: 'host' }] } }],
  ['a lease', { labels: { 'tscluster.exclusive': 'true' } }],
  ['only a redirect', { labels: { 'tscluster.routes': 'host=a.test,redirect=b.test' } }],
  ['no route', { Labels: {} }],
])('a service with %s stops first', (_, keys) => {
  expect(readUpdateConfig(site(keys)).order).toBe('stop-first');
  expect(inheritsStartFirst(site(keys), site(keys))).toBe(false);
});

test('the rollback of a site starts first unless its settings name an order', () => {
  const inherits = (RollbackConfig: object) => inheritsStartFirst(site(), site({ RollbackConfig }));
  expect([{ Parallelism: 2 }, { Order: '' }, { Order: 'stop-first' }].map(inherits)).toEqual([true, true, false]);
});

test.each(['UpdateConfig', 'RollbackConfig'])('stop-first in the %s of a site is a change', (key) => {
  expect(sameService(site(), site({ [key]: { Order: 'start-first' } }))).toBe(true);
  expect(diffSpecs(site(), site({ [key]: { Order: 'stop-first' } }))).toMatchObject([
    { Old: 'start-first', New: 'stop-first' },
    ...(key === 'UpdateConfig' ? [{ Field: 'deploy.rollback_config.order' }] : []),
  ]);
});

test.each(['start-first', 'stop-first'])('%s is a change for a site whose order goes by room', (Order) => {
  const keys = reserving({ MemoryBytes: 1e9 });
  for (const key of ['UpdateConfig', 'RollbackConfig']) {
    const [before, after] = [site(keys), site({ ...keys, [key]: { Order } })];
    expect(sameService(before, after)).toBe(false);
    expect(diffSpecs(before, after)[0]).toMatchObject({ Old: 'start-first if it fits', New: Order });
  }
  expect(sameService(site(keys), site({ ...keys, UpdateConfig: { Parallelism: 1, Order: '' } }))).toBe(true);
});
