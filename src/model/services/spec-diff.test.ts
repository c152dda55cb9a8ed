import { expect, test } from 'vitest';
import type { ContainerSpec, ServiceSpec } from '../spec.ts';
import { showChange } from './change-text.ts';
import { ownLabels } from './labels.ts';
import { diffSpecs } from './spec-diff.ts';

const base: ServiceSpec = {
  Name: 'web',
  Labels: {},
  Mode: { Replicated: {} },
  TaskTemplate: { ContainerSpec: { Image: 'a:1' } },
};
const container = (more: Partial<ContainerSpec>) => ({
  ...base,
  TaskTemplate: { ContainerSpec: { Image: 'a:1', ...more } },
});
const task = (more: object) => ({ ...base, TaskTemplate: { ...base.TaskTemplate, ...more } });
const route = (more: string) => ({
  ...base,
  Labels: { [ownLabels.routes.name]: `a.test:80,auth=staff,header=X-Frame-Options:DENY${more}` },
});
const lines = (after: ServiceSpec, before = base, showValues = true) =>
  diffSpecs(before, after, new Map([['n1', 'back']])).map((change) => showChange(change, { showValues }).Text);

test.each([
  ['image: a:1 -> a:2', container({ Image: 'a:2' })],
  ['command: (none) -> ["sh","a b"]', container({ Args: ['sh', 'a b'] })],
  ['environment.A: (none) -> b=c', container({ Env: ['A=b=c'] })],
  ['environment.A: (none) -> ""', container({ Env: ['A='] })],
  ['stop_grace_period: 10s -> 1m0s', container({ StopGracePeriod: 60e9 })],
  ['dns_opt: (none) -> ndots:1', container({ DNSConfig: { Options: ['ndots:1'] } })],
  ['labels.Some.Key2x: (none) -> v', container({ Labels: { 'Some.Key2x': 'v' } })],
  ['networks.back: (none) -> attached', task({ Networks: [{ Target: 'n1' }] })],
  ['deploy.resources.limits.memory: (none) -> 64M', task({ Resources: { Limits: { MemoryBytes: 2 ** 26 } } })],
  [
    'deploy.placement.constraints: (none) -> node.role==worker',
    task({ Placement: { Constraints: ['node.role==worker'] } }),
  ],
  ['deploy.replicas: 1 -> 0', { ...base, Mode: { Replicated: { Replicas: 0 } } }],
  ['deploy.update_config.parallelism: 1 -> 0', { ...base, UpdateConfig: { Parallelism: 0 } }],
  ['ports: (none) -> 8080:80/tcp', { ...base, EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] } }],
  ['deploy.later_field: (none) -> 1', task({ LaterField: 1 })],
])('%s', (line, after) => {
  expect(lines(after)).toEqual([line]);
});

test('defaults that are written out are no change; another order is one', () => {
  expect(
    lines({ ...container({ TTY: false, Env: [] }), EndpointSpec: { Mode: 'vip' }, UpdateConfig: { Parallelism: 1 } }),
  ).toEqual([]);
  expect(lines(container({ Env: ['A=1', 'B=2'] }), container({ Env: ['B=2', 'A=1'] }))).toHaveLength(1);
});

test.each(Object.values(ownLabels).filter(({ stackKey }) => stackKey))(
  '$name appears as $stackKey',
  ({ name, stackKey }) => {
    expect(diffSpecs(base, { ...base, Labels: { [name]: 'x' } })).toEqual([{ Field: stackKey, New: 'x' }]);
  },
);

test.each<(word: string) => ServiceSpec>([
  (word) => container({ Env: [`DB_PASSWORD=${word}`] }),
  (word) => container({ Env: [`PGPW=${word}`] }),
  (word) => container({ Env: [`ADMIN_LOGIN=admin:${word}`] }),
  (word) => container({ Env: [`JWT_SIGNING=correct-horse-${word}`] }),
  (word) => container({ Args: ['app', '--license', word] }),
  (word) => container({ Command: ['app', word] }),
  (word) => container({ Healthcheck: { Test: ['CMD', 'check', word] } }),
  (word) => container({ Labels: { note: word } }),
  (word) => ({ ...base, Labels: { note: word } }),
  (word) => ({ ...base, Labels: { 'com.docker.stack.note': word } }),
  (word) => container({ Mounts: [{ Type: 'volume', Target: '/d', VolumeOptions: { Labels: { note: word } } }] }),
  (word) => route(`,header=Content-Security-Policy:report-uri%20/r?token=${word}`),
  (word) => route(` b.test:80,later=1,header=Server:${word}`),
  (word) => route(` header=Server:${word},host=${word.at(-1)}.test,port=80`),
  (word) => task({ LogDriver: { Name: 'splunk', Options: { 'splunk-token': word } } }),
  (word) =>
    container({
      Mounts: [
        {
          Type: 'volume',
          Target: '/d',
          VolumeOptions: { DriverConfig: { Options: { o: `user=me,password=${word}` } } },
        },
      ],
    }),
])('a changed password is a change, and is shown only on request (%#)', (spec) => {
  const changes = diffSpecs(spec('hush1'), spec('hush2'));
  expect(changes).toHaveLength(1);
  expect(JSON.stringify(showChange(changes[0], {}))).not.toContain('hush');
  expect(showChange(changes[0], { showValues: true }).Text).toMatch(/hush1.* -> .*hush2/);
});

test.each([
  ['a:80 b:80,sticky=true', 'b sticky: (none) -> true'],
  ['a:81,compress=true c:80', 'a port: 80 -> 81, compress: (none) -> true; b:80 -> c:80'],
  ['a:80 b:80,later=1', 'b:80 -> b:80,later=1'],
  ['a:80 b:80 c:80', '(none) -> c:80'],
  ['b:80 a:80', 'a:80 b:80 -> b:80 a:80'],
])('a change of routes names only those that differ: %s', (New, text) => {
  expect(showChange({ Field: 'x-routes', Old: 'a:80 b:80', New }, {}).Text).toBe(`x-routes: ${text}`);
});

test('a header that changes or leaves is named alone, and without its value', () => {
  const policy = (word: string) => route(`,header=Content-Security-Policy:report-uri%20/r?token=${word}`);
  const head = 'x-routes: a.test headers.Content-Security-Policy';
  expect(lines(policy('fig'), policy('plum'), false)).toEqual([`${head}: (hidden) -> (hidden)`]);
  expect(lines(route(''), policy('plum'), false)).toEqual([`${head}: (hidden) -> (none)`]);
});

test('settings that are no free text keep their values', () => {
  const Labels = { 'com.docker.stack.namespace': 'shop', [ownLabels.securityOptions.name]: 'no-new-privileges' };
  expect(lines({ ...container({ Image: 'a:2', User: 'app' }), Labels }, base, false)).toEqual([
    'image: a:1 -> a:2',
    'user: (none) -> app',
    'deploy.labels.com.docker.stack.namespace: (none) -> shop',
    'deploy.labels.tscluster.security-opt: (none) -> no-new-privileges',
  ]);
});

test.each([
  [{ Type: 'tmpfs' }, ['type']],
  [{ Type: 'tmpfs', TmpfsOptions: { SizeBytes: 1 } }, ['type', 'tmpfs.size']],
  [{ Type: 'bind', Source: '/srv' }, ['type', 'source', 'bind.propagation']],
  [{ Type: 'volume', Source: 'data' }, ['type', 'source', 'volume.driver_config.name']],
])('the new mount %j has only the settings of its type', (mount, keys) => {
  const changes = diffSpecs(base, container({ Mounts: [{ ...mount, Target: '/run' }] }));
  expect(changes.map(({ Field }) => Field)).toEqual(keys.map((key) => `volumes./run.${key}`));
});
