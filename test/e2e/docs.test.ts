/**
 * Follows the guides in docs/ on real hosts: each command with a prompt runs in a shell on that
 * host, and the last one of a block must print the text block that follows it. Each page continues
 * with the cluster of the one before.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { type Block, blocksOf, commandsOf, missingLines, type ShownCommand } from '../support/markdown.ts';
import { nodeTable } from './cluster.ts';
import { execute, type Host, Hosts, projectDir, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

/** A reader repeats these until the cluster has caught up. All others must work at once. */
const repeatable =
  /^curl|^tscluster (exec|\w+ ls|stack services|service logs|access create|node (rm|readmit)|recover +#)/;

let hosts: Hosts;
let managerToken = '';
const boots = new Map<Host, number>();

function hostNamed(name: string): Host {
  return hosts.host(Number(name.replace('host', '')));
}

function settingsFile(host: Host): string {
  return join(host.dir, 'daemon.env');
}

/** Replaces the names, addresses and paths of the pages by those of the test hosts. */
function localize(text: string, host: Host): string {
  return text
    .replace(/\bhost(\d)/g, 'n$1')
    .replaceAll('192.0.2.', `${hosts.options.network}.`)
    .replaceAll('MANAGER_TOKEN', managerToken)
    .replaceAll('/run/tscluster/tscluster.sock', host.socket)
    .replaceAll('/var/lib/tscluster', join(host.dir, 'data'))
    .replaceAll('/etc/tscluster/daemon.env', settingsFile(host));
}

/** Does what the systemd unit does, and waits until the node is back. */
async function restart(host: Host): Promise<void> {
  const file = settingsFile(host);
  const settings = existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n') : [];
  await host.stop();
  await host.startEngine('env', [
    ...[...settings, process.execPath, join(projectDir, 'bin/tscluster'), 'daemon', ...host.daemonFlags],
    ...(boots.has(host) ? ['--boot-id', `boot-${boots.get(host)}`] : []),
  ]);
  await until(`${host.name} is back`, async () => {
    const node = (await nodeTable(hosts.host(1))).find(({ hostname }) => hostname === host.name);
    return (node?.status === 'Ready' && ['Leader', 'Reachable'].includes(node.manager)) || undefined;
  });
}

/** `power off host2 host3`, or `power on host2`. */
async function switchPower(step: string): Promise<void> {
  const [, state, ...names] = step.split(' ');
  await Promise.all(
    names.map(hostNamed).map((host) => {
      boots.set(host, (boots.get(host) ?? 0) + 1);
      return state === 'off' ? host.losePower() : restart(host);
    }),
  );
}

async function runInShell(name: string, line: string, shown: string): Promise<string> {
  const host = hostNamed(name === 'laptop' ? 'host4' : name);
  const script = `cd "$HOME"; PATH="$1:$PATH"; ${localize(line, host)}`;
  const { code, stdout, stderr } = await execute(
    'nsenter',
    [`--net=/run/netns/${host.namespace}`, 'bash', '-o', 'pipefail', '-c', script, 'bash', join(projectDir, 'bin')],
    {
      env: { PATH: process.env['PATH'], HOME: hosts.dir, TSCLUSTER_HOST: `unix://${host.socket}` },
      input: `${managerToken}\n`,
    },
  );
  const missing = missingLines(localize(shown, host), stdout + stderr);
  if (code !== Number(/# exits with (\d+)/.exec(line)?.[1] ?? 0) || missing.length > 0)
    throw new Error(`${name}# ${line}\n${stdout}${stderr}exit code ${code}, missing lines: ${missing.join('\n')}`);
  return stdout;
}

async function runCommand({ host, line }: ShownCommand, shown: string): Promise<void> {
  if (host === undefined) {
    // Test hosts have no package manager, journal or firewall.
    if (/^(apt-get|journalctl|ufw|firewall-cmd) /.test(line)) return;
    throw new Error(`no prompt says where this runs: ${line}`);
  }
  if (line === 'systemctl restart tscluster') return restart(hostNamed(host));
  const attempt = () => runInShell(host, line, shown);
  const stdout = await (repeatable.test(line) ? until(line, attempt) : attempt());
  managerToken ||= /add a manager.*?(SWMTKN\S+)/s.exec(stdout)?.[1] ?? '';
}

async function follow(block: Block, next: Block | undefined): Promise<void> {
  if (block.kind === 'test') await switchPower(block.text);
  if (block.kind === 'yaml') writeFileSync(join(hosts.dir, /^# (\S+)/.exec(block.text)?.[1] ?? ''), block.text);
  const commands = commandsOf(block);
  for (const command of commands)
    await runCommand(command, command === commands.at(-1) && next?.kind === 'text' ? next.text : '');
}

describe.skipIf(findProgram('docker') === undefined)('the guides', () => {
  let hasFailed = false;

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsdoc', network: '10.96.18', count: 4 });
    await serveLocalImages(hosts);
    await Promise.all(hosts.hosts.map((host) => host.start()));
  });
  afterAll(() => hosts?.down());

  test.for(['first-cluster', 'from-swarm', 'remote-access', 'runbook', 'backup'])(
    '%s works as it is written',
    async (page, context) => {
      context.skip(hasFailed, 'it needs the cluster of the page before');
      context.onTestFailed(() => {
        hasFailed = true;
      });
      const blocks = blocksOf(readFileSync(join(projectDir, 'docs', `${page}.md`), 'utf8'));
      for (const [at, block] of blocks.entries()) await follow(block, blocks[at + 1]);
    },
  );
});
