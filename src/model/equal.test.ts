import { describe, expect, test } from 'vitest';
import { sameEndpoint, sameService, sameTaskSpec } from './equal.ts';
import type { ContainerSpec, ServiceSpec, TaskSpec } from './spec.ts';

const task = (part: Partial<TaskSpec>, container: Partial<ContainerSpec> = {}): TaskSpec => ({
  ...part,
  ContainerSpec: { Image: 'nginx', ...container },
});
const service = (part: Partial<ServiceSpec>): ServiceSpec => ({
  Name: 'web',
  Labels: {},
  Mode: { Replicated: {} },
  TaskTemplate: task({}),
  ...part,
});

describe('a value that equals its default is the same as none, so no task is replaced for it', () => {
  test.each<[string, TaskSpec]>([
    ['ReadOnly', task({}, { ReadOnly: false })],
    ['TTY', task({}, { TTY: false })],
    ['OpenStdin', task({}, { OpenStdin: false })],
    ['Init', task({}, { Init: false })],
    ['OomScoreAdj', task({}, { OomScoreAdj: 0 })],
    ['Isolation', task({}, { Isolation: 'default' })],
    ['StopGracePeriod', task({}, { StopGracePeriod: 10e9 })],
    ['Privileges', task({}, { Privileges: { NoNewPrivileges: false, Seccomp: { Mode: 'default' } } })],
    ['Healthcheck', task({}, { Healthcheck: { Interval: 0, Retries: 0 } })],
    ['Limits', task({ Resources: { Limits: { NanoCPUs: 0, MemoryBytes: 0 }, Reservations: {} } })],
    ['RestartPolicy', task({ RestartPolicy: { Condition: 'any', Delay: 5e9, MaxAttempts: 0, Window: 0 } })],
    ['Placement', task({ Placement: { MaxReplicas: 0 } })],
    ['LogDriver', task({ LogDriver: { Name: 'json-file', Options: {} } })],
    ['ForceUpdate', task({ ForceUpdate: 0 })],
    ['Runtime', task({ Runtime: 'container' })],
  ])('%s', (_, spelled) => expect(sameTaskSpec(task({}), spelled)).toBe(true));

  test('of a mount', () => {
    const mount = { Type: 'bind', Source: '/a', Target: '/b' };
    const spelled = { ...mount, ReadOnly: false, Consistency: 'default', BindOptions: { Propagation: 'rprivate' } };
    expect(sameTaskSpec(task({}, { Mounts: [mount] }), task({}, { Mounts: [spelled] }))).toBe(true);
  });

  test('of a port on the hosts', () => {
    const port = { TargetPort: 80, PublishMode: 'host' };
    const spelled = { ...port, Protocol: 'tcp', PublishedPort: 0, HostIP: '0.0.0.0' };
    expect(sameEndpoint({ Ports: [port] }, { Ports: [spelled] })).toBe(true);
  });

  test('of a service', () => {
    const spelled = service({
      Mode: { Replicated: { Replicas: 1 } },
      UpdateConfig: { Parallelism: 1, FailureAction: 'pause', Monitor: 5e9, MaxFailureRatio: 0, Order: 'stop-first' },
      EndpointSpec: { Mode: 'vip' },
    });
    expect(sameService(service({}), spelled)).toBe(true);
  });
});

test('another version of a secret or config makes another spec, and an empty list does not', () => {
  const withFiles = (SecretID: string, ConfigID: string) =>
    task({}, { Secrets: [{ SecretID, SecretName: 'a' }], Configs: [{ ConfigID, ConfigName: 'a' }] });
  const others = [withFiles('s1', 'c1'), withFiles('s2', 'c1'), withFiles('s1', 'c2')];
  expect(others.map((other) => sameTaskSpec(withFiles('s1', 'c1'), other))).toEqual([true, false, false]);
  expect(sameTaskSpec(task({}), task({}, { Secrets: [], Configs: null }))).toBe(true);
});

describe('false and 0 are something where they are not the default', () => {
  test.each<[string, TaskSpec]>([
    ['stopped without grace', task({}, { StopGracePeriod: 0 })],
    ['restarted without delay', task({ RestartPolicy: { Delay: 0 } })],
    ['another log limit', task({ LogDriver: { Options: { 'max-size': '1m' } } })],
    ['read only', task({}, { ReadOnly: true })],
  ])('%s', (_, other) => expect(sameTaskSpec(task({}), other)).toBe(false));

  test.each<[string, Partial<ServiceSpec>]>([
    ['no replicas', { Mode: { Replicated: { Replicas: 0 } } }],
    ['updated all at once', { UpdateConfig: { Parallelism: 0 } }],
    ['global', { Mode: { Global: {} } }],
  ])('%s', (_, part) => expect(sameService(service({}), service(part))).toBe(false));
});
