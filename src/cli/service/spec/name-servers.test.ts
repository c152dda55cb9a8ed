import { expect, onTestFinished, test } from 'vitest';
import { FakeDaemon } from '../../testing/fake-daemon.ts';

const networks = [
  { Id: 'b'.repeat(25), Name: 'back', IPAM: { Config: [{ Subnet: '10.0.1.0/24' }] } },
  { Id: 'h'.repeat(25), Name: 'host' },
];
const loopback = /^WARNING: dns 127.0.0.1 is never asked, since a node passes queries on from the host.*\n$/;
const inCluster = /^WARNING: dns 10.0.1.5 is in the network back, whose containers may get no query.*\n$/;

test.each([
  ['create --dns 127.0.0.1 --dns 192.0.2.53 x', loopback],
  ['create --dns 10.0.1.5 x', inCluster],
  ['create --dry-run --dns 127.0.0.1 x', loopback],
  ['update --dns-add 127.0.0.1 web', loopback],
  ['update --dns-add 10.0.1.5 web', inCluster],
  ['update --dry-run --dns-add 10.0.1.5 web', inCluster],
  ['create --dns 192.0.2.53 --dns 10.0.1.1 x', /^$/],
  ['create --network host --dns 127.0.0.1 x', /^$/],
  ['update --dns-add 127.0.0.1 --dns-rm 127.0.0.1 web', /^$/],
])('service %s succeeds, and warns only of a server that is out of reach', async (line, warning) => {
  const daemon = await FakeDaemon.start();
  onTestFinished(() => daemon.stop());
  const Spec = { Name: 'web', Labels: {}, TaskTemplate: { ContainerSpec: { Image: 'x' } }, Mode: { Replicated: {} } };
  const Forecast = { Created: [], More: 0, Kept: 0, Replaced: 0, Removed: 0 };
  daemon
    .on('GET', '/networks', () => networks)
    .on('GET', '/networks/host', () => networks[1])
    .on('GET', '/services/web', () => ({ ID: 's', Version: { Index: 1 }, Spec }))
    .on('POST', /services\/(create|s\/update|dry-run)/, () => ({ ID: 's', Forecast }));
  const [verb, ...rest] = line.split(' ');
  const result = await daemon.run(['service', verb, '-d', '--no-resolve-image', ...rest]);
  expect(result).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) });
});
