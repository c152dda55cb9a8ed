import { afterEach, beforeEach, expect, test } from 'vitest';
import { FakeDaemon, fail } from '../testing/fake-daemon.ts';

let daemon: FakeDaemon;
beforeEach(async () => {
  daemon = await FakeDaemon.start();
});
afterEach(() => daemon.stop());

const container = {
  Id: '0123456789abcdef'.repeat(4),
  Names: ['/web.1.ik2gw0gkkjfg3zbo7s6jqr9wt'],
  Image: 'nginx:1.27',
  Command: 'nginx -g daemon off;',
  Created: Date.parse('2026-01-01T00:00:00Z') / 1000,
  Ports: [{ IP: '0.0.0.0', PrivatePort: 80, PublicPort: 8080, Type: 'tcp' }],
  Labels: { 'com.docker.swarm.node.id': 'n1' },
  State: 'running',
  Status: 'Up About a minute',
  NetworkSettings: { Networks: { lan: {} } },
  Mounts: [],
};

test('ps lists containers as Docker does, with their nodes', async () => {
  daemon.on('GET', '/containers/json', () => [container]);
  daemon.on('GET', '/nodes', () => [{ ID: 'n1', Spec: {}, Description: { Hostname: 'host-1' } }]);
  const { stdout } = await daemon.run(['ps', '-a', '-f', 'name=web', '-n', '2']);
  expect(stdout.split('\n')[0]).toMatch(/^CONTAINER ID +IMAGE +COMMAND +CREATED +STATUS +PORTS +NAMES +NODE$/);
  expect(stdout).toContain('0.0.0.0:8080->80/tcp');
  expect(stdout).toMatch(/^0123456789ab +nginx:1\.27 +"nginx -g daemon off;" +About a minute ago .* host-1\n$/m);
  expect(daemon.requests[0]?.query).toEqual({ all: 'true', limit: '2', filters: '{"name":{"web":true}}' });
  expect((await daemon.run(['ps', '-q'])).stdout).toBe('0123456789ab\n');
});

test('ps folds consecutive ports into a range', async () => {
  const port = (PublicPort, PrivatePort, Type = 'udp', IP = '0.0.0.0') => ({ IP, PublicPort, PrivatePort, Type });
  const range = Array.from({ length: 1000 }, (_, at) => port(10_999 - at, 5999 - at));
  const Ports = [
    ...range,
    port(11_000, 53),
    port(81, 81, 'tcp', '::1'),
    port(80, 80, 'tcp'),
    port(undefined, 9, 'tcp'),
  ];
  daemon.on('GET', '/containers/json', () => [{ ...container, Ports }]);
  daemon.on('GET', '/nodes', () => []);
  expect((await daemon.run(['ps', '--format', '{{.Ports}}'])).stdout).toBe(
    '9/tcp, 0.0.0.0:80->80/tcp, [::1]:81->81/tcp, 0.0.0.0:10000-10999->5000-5999/udp, 0.0.0.0:11000->53/udp\n',
  );
});

test('port shows one port, all of them, or that there is none', async () => {
  const Ports = { '80/tcp': [{ HostIp: '0.0.0.0', HostPort: '8080' }], '53/udp': [{ HostIp: '::', HostPort: '53' }] };
  daemon.on('GET', '/containers/web/json', () => ({ NetworkSettings: { Ports } }));
  expect((await daemon.run(['port', 'web'])).stdout).toBe('80/tcp -> 0.0.0.0:8080\n53/udp -> [::]:53\n');
  expect((await daemon.run(['port', 'web', '80'])).stdout).toBe('0.0.0.0:8080\n');
  const { code, stderr } = await daemon.run(['port', 'web', '81']);
  expect([code, stderr]).toEqual([1, "Error: No public port '81' published for web\n"]);
});

test('inspect finds any object, or one of the type that is asked for', async () => {
  daemon.on('GET', /./, () => fail(404, 'no'));
  daemon.on('GET', '/nodes/x', () => ({ ID: 'the node' }));
  expect((await daemon.run(['inspect', '-f', '{{.ID}}', 'x'])).stdout).toBe('the node\n');
  const { code, stderr } = await daemon.run(['inspect', '--type', 'secret', 'x']);
  expect([code, stderr]).toEqual([1, 'Error: No such secret: x\n']);
  expect((await daemon.run(['inspect', 'y'])).stderr).toBe('Error: No such object: y\n');
});
