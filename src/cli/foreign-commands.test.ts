import { expect, test } from 'vitest';
import { runCommand } from './testing/fake-daemon.ts';

async function said(...line: readonly string[]): Promise<string> {
  const { stdout, stderr } = await runCommand(line, {});
  return stdout + stderr;
}

test.each([
  [['swarm', 'init', '-h'], 'Usage: tscluster init'],
  [['help', 'service', 'ls'], 'Usage: tscluster service ls'],
  [['-H', 'unix:///x', 'swarm', 'leave', '--help'], 'Usage: tscluster leave'],
  [['help', 'swarm', 'init'], 'Usage: tscluster init'],
  [['help'], 'Usage: tscluster [OPTIONS] COMMAND'],
  [['swarm'], 'Usage: tscluster [OPTIONS] COMMAND'],
  [['container', 'ls', '-h'], 'Usage: tscluster ps'],
  [['system', 'info', '-h'], 'Usage: tscluster info'],
  [['kill', 'web.1'], 'Did you mean: tscluster service stop'],
  [['run', 'nginx'], 'Did you mean: tscluster service create'],
  [['compose', 'up'], 'Did you mean: tscluster stack deploy -c FILE STACK'],
  [['status'], 'Did you mean "tscluster doctor"'],
  [['uninstall'], 'run "tscluster leave --node NAME" on the host'],
  [['volume', 'restore', 'a', 'b'], 'requires at most 1 argument'],
  [['stack', 'diff', '--build'], 'Error: unknown flag: --build\n\nUsage:  tscluster stack diff'],
  [['system', 'prune'], '"tscluster image prune"'],
  [['system', 'prune', '-a'], 'unknown command: tscluster system prune\n'],
  [['container', 'rm', 'web.1'], 'Did you mean: tscluster service rm'],
  [['swarm', 'inti'], 'Did you mean: tscluster init'],
  [['service', 'create', '-v', 'data:/data', 'nginx'], 'unknown flag: -v (use --mount type=volume,'],
  [['exec', '--help'], 'ctrl-p,ctrl-q)'],
  [['up'], 'Did you mean: tscluster stack deploy'],
  [['upgrade'], 'Did you mean: tscluster install'],
  [['backups', 'create'], 'Did you mean: tscluster backups run'],
  [['backups', 'restore', 'data'], 'Did you mean "tscluster volume restore VOLUME", or "tscluster restore"'],
  [['backup', 'restore', 'data'], 'Did you mean "tscluster volume restore VOLUME", or "tscluster restore"'],
  [['volume', 'backup', 'data'], 'Did you mean "tscluster backups run" for all volumes, or "tscluster volume export'],
])('%j leads to the right command', async (line, text) => {
  expect(await said(...line)).toContain(text);
});

test.each(['init', 'join', 'install'])(
  'the help of %s fits 80 columns, and begins with the usual options',
  async (name) => {
    const [, options] = (await said(name, '--help')).split('Examples:')[0].split('Usual options:');
    expect(options).toMatch(/^\n +--advertise-addr/);
    expect(options.split('\n').filter(({ length }) => length > 80)).toEqual([]);
  },
);

test('the help has groups and examples', async () => {
  expect([...(await said('--help')).matchAll(/^(\w.*):$/gm)].map(([, heading]) => heading)).toEqual([
    'First steps',
    'Options',
    'Services',
    'Nodes',
    'Containers',
    'Cluster',
    'This machine',
  ]);
  const help = await said('service', 'create', '--help');
  expect([...help.matchAll(/^(\w.*):$/gm)].map(([, heading]) => heading)).toEqual([
    'Service',
    'Network',
    'Files and storage',
    'Placement and resources',
    'Health and restarts',
    'Updates and rollbacks',
    'Schedules and autoscaling',
    'Registry',
    'Container',
    'Options',
    'Examples',
  ]);
});
