/** Wrong input of every kind: a clear message, a non-zero exit code, nothing half-done. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { canEncrypt } from '../../src/worker/network/kernel/xfrm.ts';
import { formCluster, taskTable } from './cluster.ts';
import { execute, type Host, Hosts, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let first: Host;
let stranger: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsb', network: '10.90.0', count: 3 });
  first = hosts.host(1);
  stranger = hosts.host(3);
  await serveLocalImages(hosts);
  await Promise.all([1, 2].map((at) => hosts.host(at).start(['--insecure-registry', `${hosts.outside}:5000`])));
  await formCluster(hosts, 1, 2);
  await stranger.start();
});
afterAll(() => hosts?.down());

async function refused(host: Host, args: readonly string[], message: string | RegExp, input?: string): Promise<void> {
  const result = await host.cli(args, input);
  expect(result.code, `${args.join(' ')}: ${result.stdout}`).not.toBe(0);
  expect(result.stderr).toMatch(message);
}

describe('joining', () => {
  test('with a wrong, truncated or foreign token leaves the node outside', async () => {
    const token = (await first.ok(['join-token', 'worker', '-q'])).trim();
    const wrongSecret = token.slice(0, -5) + (token.endsWith('00000') ? '11111' : '00000');
    const foreign = `SWMTKN-1-${'1'.repeat(50)}-${token.slice(-25)}`;
    const remote = `${first.address}:2377`;
    await refused(stranger, ['join', '--token', token.slice(0, 40), remote], 'invalid join token');
    await refused(
      stranger,
      ['join', '--token', wrongSecret, remote],
      'A valid join token is necessary to join this cluster',
    );
    await refused(stranger, ['join', '--token', foreign, remote], 'remote CA does not match fingerprint');
    await refused(
      stranger,
      ['join', '--token', token, `${hosts.options.network}.77:2377`],
      /cannot be reached|does not answer|Deadline/i,
    );
    expect(await stranger.ok(['info', '--format', '{{.Swarm.LocalNodeState}}'])).toBe('inactive\n');
    expect((await first.ok(['node', 'ls', '-q'])).trim().split('\n').length).toBe(2);
  });

  test('twice, or leaving outside a cluster, is refused', async () => {
    await refused(first, ['init'], 'already part of a cluster');
    await refused(stranger, ['leave'], 'not part of a cluster');
    await refused(first, ['leave'], '--force');
    await refused(hosts.host(2), ['service', 'ls'], 'not a cluster manager');
  });
});

describe('names and references', () => {
  test('what does not exist is named', async () => {
    await refused(first, ['node', 'inspect', 'nope'], /nope/);
    await refused(first, ['node', 'rm', 'nope'], /nope/);
    await refused(first, ['service', 'inspect', 'nope'], /nope/);
    await refused(first, ['service', 'update', 'nope'], /service nope not found/);
    await refused(first, ['service', 'scale', 'nope=3'], /nope/);
    await refused(first, ['service', 'create', '--name', 'x', '--secret', 'nope', 'nginx'], /secret not found: nope/);
    await refused(first, ['service', 'create', '--name', 'x', '--config', 'nope', 'nginx'], /config not found: nope/);
  });

  test('a taken name, a bad name and a malformed image are refused', async () => {
    await first.ok(['config', 'create', 'taken', '-'], 'x');
    await refused(first, ['config', 'create', 'taken', '-'], 'already exists', 'y');
    await first.ok([
      'service',
      'create',
      '-d',
      '--name',
      'taken',
      '--stop-grace-period',
      '1s',
      'busybox',
      'sleep',
      '1000',
    ]);
    await refused(first, ['service', 'create', '-d', '--name', 'TAKEN', 'busybox'], 'already exists');
    await refused(
      first,
      ['service', 'create', '-d', '--name', 'a.b', 'busybox'],
      'name must be valid as a DNS name component',
    );
    await refused(first, ['service', 'create', '-d', 'Not An Image'], 'is not a valid repository/tag');
    await first.ok(['service', 'rm', 'taken']);
    await first.ok(['config', 'rm', 'taken']);
    expect(await first.ok(['service', 'ls', '-q'])).toBe('');
  });
});

describe('what cannot run says why', () => {
  async function whyOf(service: string, pattern: RegExp): Promise<void> {
    await until(
      `${service}: ${pattern}`,
      async () => (await taskTable(first, service)).some((task) => pattern.test(task.error)) || undefined,
    );
    await first.ok(['service', 'rm', service]);
  }

  test('a missing image and a registry that refuses', async () => {
    const missing = `${hosts.outside}:5000/nosuchimage:1`;
    await first.ok(['service', 'create', '-d', '--name', 'gone', '--restart-condition', 'none', missing]);
    await whyOf('gone', /nosuchimage:1/);
    await first.ok([
      'service',
      'create',
      '-d',
      '--name',
      'shut',
      '--restart-condition',
      'none',
      `${hosts.outside}:5999/x:1`,
    ]);
    await whyOf('shut', /5999|refused|No such image/i);
  });

  test('a port taken on every node and a constraint no node meets', async () => {
    await first.ok([
      'service',
      'create',
      '-q',
      '--name',
      'a',
      '--replicas',
      '2',
      '--publish',
      'mode=host,target=80,published=8080',
      'busybox',
      'sleep',
      '1000',
    ]);
    await first.ok([
      'service',
      'create',
      '-d',
      '--name',
      'b',
      '--publish',
      'mode=host,target=80,published=8080',
      'busybox',
      'sleep',
      '1000',
    ]);
    await whyOf('b', /no suitable node \(host-mode port already in use on 2 nodes\)/);
    await first.ok(['service', 'create', '-d', '--name', 'c', '--constraint', 'node.labels.x == y', 'busybox']);
    await whyOf('c', /no suitable node \(scheduling constraints not satisfied on 2 nodes\)/);
    await first.ok(['service', 'create', '-d', '--name', 'd', '--reserve-memory', '900g', 'busybox']);
    await whyOf('d', /insufficient resources on 2 nodes/);
    await first.ok(['service', 'rm', 'a']);
  });

  test('an encrypted network, where the kernel has no ESP', async () => {
    await first.ok(['network', 'create', '-d', 'overlay', '--opt', 'encrypted', 'sealed']);
    await first.ok(['service', 'create', '-d', '--name', 'e', '--network', 'sealed', 'busybox', 'sleep', '1000']);
    const answers = async (pattern: RegExp, ...args: readonly string[]) =>
      until(`${pattern}`, async () => pattern.test(await first.ok(['service', ...args, 'e'])) || undefined);
    if (await canEncrypt()) await answers(/Running/, 'ps');
    else {
      await answers(/no suitable node \(no IPsec ESP for encrypted networks on 2 nodes\)/, 'ps', '--no-trunc');
      await answers(/its kernel has no IPsec ESP with AES-GCM/, 'explain');
    }
    await first.ok(['service', 'rm', 'e']);
    await first.ok(['network', 'rm', 'sealed']);
  });
});

test('an unsupported option is refused by name, and nothing is made', async () => {
  await refused(
    first,
    ['service', 'create', '--name', 'n', '--publish', 'published=8080,target=80,protocol=sctp', 'nginx'],
    /SCTP.*not supported yet/i,
  );
  await refused(
    first,
    ['service', 'create', '--name', 'n', '--endpoint-mode', 'dnsrr', '--publish', '8080:80', 'nginx'],
    /EndpointSpec: port published with ingress mode can't be used with dnsrr mode/,
  );
  await refused(
    first,
    ['service', 'create', '--name', 'n', '--update-order', 'sideways', 'nginx'],
    /unrecognized update order sideways/,
  );
  expect(await first.ok(['service', 'ls', '-q'])).toBe('');
  expect(await first.ok(['network', 'ls', '-q', '--filter', 'type=custom'])).toBe('');
});

describe('stack files', () => {
  const cases: readonly [string, string, RegExp][] = [
    ['invalid YAML', 'services:\n  web: [', /yaml|YAML|flow/i],
    ['an unknown key', 'services:\n  web:\n    image: nginx\n    imaginary: 1\n', /imaginary/],
    ['an undefined variable', 'services:\n  web:\n    image: ${NO_SUCH_VARIABLE:?is needed}\n', /NO_SUCH_VARIABLE/],
    ['no image', 'services:\n  web:\n    environment: {A: b}\n', /image/],
  ];

  test.each(cases)('%s is refused', async (_, text, message) => {
    const path = join(hosts.dir, 'stack.yml');
    writeFileSync(path, text);
    await refused(first, ['stack', 'deploy', '-c', path, 'bad'], message);
    expect(await first.ok(['stack', 'ls', '--format', '{{.Name}}'])).toBe('');
  });
});

describe('the daemon', () => {
  const daemon = (args: readonly string[], program = process.execPath) =>
    execute('nsenter', [`--net=/run/netns/${stranger.namespace}`, program, tscluster, 'daemon', ...args]);

  test('without containerd says so', async () => {
    const result = await daemon([
      '--data-dir',
      join(hosts.dir, 'x'),
      '--socket',
      join(hosts.dir, 'x.sock'),
      '--containerd',
      '/run/no-such.sock',
    ]);
    expect(result.code).not.toBe(0);
    expect(result.stderr).toMatch(/Cannot connect to containerd at .*no-such\.sock/);
  });

  test('without root says so', async () => {
    const args = [
      '--reuid=65534',
      '--regid=65534',
      '--clear-groups',
      // Only to read the checkout and Node.js, which may lie in a private home folder.
      '--securebits=+no_setuid_fixup',
      '--inh-caps=+dac_override',
      '--ambient-caps=+dac_override',
      process.execPath,
      tscluster,
      'daemon',
      '--data-dir',
      '/tmp/tsc-nobody',
      '--socket',
      '/tmp/tsc-nobody.sock',
    ];
    const result = await execute('setpriv', args);
    expect(result.code).not.toBe(0);
    expect(result.stderr).toMatch(/root/);
  });

  test('a second one on the same socket is refused', async () => {
    const result = await daemon([...stranger.daemonFlags]);
    expect(result.code).not.toBe(0);
    expect(result.stderr).toContain('another daemon answers');
  });

  test('a client without a daemon says how to start one', async () => {
    const result = await execute(process.execPath, [tscluster, '-H', 'unix:///run/no-such.sock', 'node', 'ls']);
    expect(result.code).toBe(1);
    expect(result.stderr).toContain('Is it running? Start it with: tscluster daemon');
  });

  test('the data directory of another cluster does not join this one', async () => {
    await stranger.ok(['init', '--data-path', 'plain']);
    await stranger.stop();
    await stranger.start();
    const token = (await first.ok(['join-token', 'worker', '-q'])).trim();
    await refused(stranger, ['join', '--token', token, `${first.address}:2377`], 'already part of a cluster');
    expect((await stranger.ok(['node', 'ls', '-q'])).trim().split('\n').length).toBe(1);
  });
});
