import { expect, test } from 'vitest';
import { addStableHostname, sharesDataFolder } from './stable-hostname.ts';

const mount = (Target: string, more = {}) => ({ Mounts: [{ Type: 'volume', Source: 'data', Target, ...more }] });

function makeSpec({ Mode = { Replicated: {} }, Networks = [], ...container } = {}) {
  return {
    Mode,
    TaskTemplate: { Networks, ContainerSpec: { Image: 'own', ...mount('/var/lib/rabbitmq'), ...container } },
  };
}

function choose(wanted: object, existing?: object): string | undefined {
  return addStableHostname('my.queue', makeSpec(wanted), existing && makeSpec(existing)).TaskTemplate.ContainerSpec
    .Hostname;
}

test.each([{}, mount('/var/lib/rabbitmq/mnesia/'), { ...mount('/data/db'), Args: ['--replSet=rs0'] }])(
  'a new service gets a hostname from its key, and an existing one none: %j',
  (keys) => expect([choose(keys), choose(keys, keys)]).toEqual(['my-queue', undefined]),
);

const named = { Env: ['RABBITMQ_NODENAME=rabbit@localhost'] };
const several = { Mode: { Replicated: { Replicas: 3 } } };

test.each([
  named,
  several,
  { Mode: { Global: {} } },
  { Networks: [{ Target: 'host' }] },
  mount('/var/lib/rabbitmq', { ReadOnly: true }),
  mount('/data/db'),
  mount('/var/lib/mysql'),
])('other services get none: %j', (keys) => expect(choose(keys)).toBeUndefined());

test.each([{}, named, several])('later deploys keep it: %j', (keys) => {
  expect(choose(keys, { Hostname: 'my-queue' })).toBe('my-queue');
});

test('another program loses a hostname that its file no longer has', () => {
  expect(choose(mount('/var/lib/mysql'), { Hostname: 'my-queue' })).toBeUndefined();
});

test('only the same source is the same data folder', () => {
  const others = [{}, mount('/var/lib/rabbitmq', { Source: 'other' }), { Mounts: [] }];
  expect(others.map((keys) => sharesDataFolder(makeSpec(), makeSpec(keys)))).toEqual([true, false, false]);
});
