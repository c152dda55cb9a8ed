import { expect, test } from 'vitest';
import { addStableHostname } from './hostname-risk.ts';

const mount = (Target: string, more = {}) => ({ Mounts: [{ Type: 'volume', Source: 'data', Target, ...more }] });
const inStack = { 'com.docker.stack.namespace': 'app' };

function makeSpec({ Labels = inStack, Mode = { Replicated: {} }, Networks = [], ...container } = {}) {
  const ContainerSpec = { Image: 'own', ...mount('/var/lib/rabbitmq'), ...container };
  return { Name: 'app_queue', Labels, Mode, TaskTemplate: { Networks, ContainerSpec } };
}

function choose(wanted: object, existing?: object): string | undefined {
  return addStableHostname(makeSpec(wanted), existing && makeSpec(existing)).TaskTemplate.ContainerSpec.Hostname;
}

test.each([
  {},
  mount('/var/lib/rabbitmq/mnesia/'),
  { Image: 'rabbitmq:4', Mounts: [] },
  { Env: ['RABBITMQ_NODENAME=rabbit'] },
  { ...mount('/data/db'), Args: ['--replSet=rs0'] },
])('a new service gets a hostname from its name, and one with data under another name none: %j', (keys) =>
  expect([choose(keys), choose(keys, keys)]).toEqual(['queue', undefined]),
);

test('a service outside a stack gets its whole name', () => {
  expect(choose({ Labels: {} })).toBe('app_queue');
});

test('a service that becomes a RabbitMQ gets one too', () => {
  expect(choose({}, { Mounts: [] })).toBe('queue');
});

const named = { Env: ['RABBITMQ_NODENAME=rabbit@localhost'] };
const several = { Mode: { Replicated: { Replicas: 3 } } };

test.each([
  named,
  several,
  { Mode: { Global: {} } },
  { Labels: { 'tscluster.database': 'false' } },
  { Networks: [{ Target: 'host' }] },
  mount('/var/lib/rabbitmq', { ReadOnly: true }),
  mount('/data/db'),
  mount('/var/lib/mysql'),
])('other services get none: %j', (keys) => expect(choose(keys)).toBeUndefined());

test.each([{}, named, several])('later updates keep it: %j', (keys) => {
  expect(choose(keys, { Hostname: 'queue' })).toBe('queue');
});

test('an update keeps any earlier hostname, unless it has its own', () => {
  expect([choose({}, { Hostname: 'old' }), choose({ Hostname: 'new' }, { Hostname: 'old' })]).toEqual(['old', 'new']);
});

test('another program loses a hostname that its file no longer has', () => {
  expect(choose(mount('/var/lib/mysql'), { Hostname: 'queue' })).toBeUndefined();
});
