/**
 * The packets of `tscluster doctor` on the path of encrypted networks. Where the kernel has no ESP
 * they travel in clear, so only their UDP port can be closed.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Examined } from '../../../src/problems/facts.ts';
import { packetFindings } from '../../../src/problems/packets.ts';
import { canEncrypt } from '../../../src/worker/network/kernel/xfrm.ts';
import { execute, must } from '../../e2e/hosts.ts';

const { prefix, network } = { prefix: 'tsdp', network: '10.139.7' };
const program = fileURLToPath(new URL('../doctor-probe-host.ts', import.meta.url));
const inside = (at: number, ...words: string[]) => [`--net=/run/netns/${prefix}${at}`, ...words];
const removeHosts = () =>
  execute('ip', ['-force', '-batch', '-'], { input: `netns delete ${prefix}1\nnetns delete ${prefix}2\n` });

function startHost(at: number) {
  const command = inside(at, process.execPath, '-C', 'source', program, network, `${at}`);
  const child = spawn('nsenter', command, { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ask = async (line: string) => {
    child.stdin.write(`${line}\n`);
    return JSON.parse((await lines.next()).value);
  };
  return { ask, end: () => child.stdin.end() };
}

let hosts: ReturnType<typeof startHost>[] = [];

beforeAll(async () => {
  await removeHosts();
  const link = `link add eth0 netns ${prefix}1 type veth peer name eth0 netns ${prefix}2`;
  await must('ip', ['-batch', '-'], `netns add ${prefix}1\nnetns add ${prefix}2\n${link}\n`);
  for (const at of [1, 2])
    await must(
      'nsenter',
      inside(at, 'ip', '-batch', '-'),
      `link set lo up\naddr add ${network}.${at}/24 dev eth0\nlink set eth0 up\n`,
    );
  hosts = [1, 2].map(startHost);
});
afterAll(async () => {
  for (const host of hosts) host.end();
  await removeHosts();
});

/** These hosts have no resolver and no routes for published ports. */
async function examine() {
  const all = (line: string) => Promise.all(hosts.map((host) => host.ask(line)));
  const facts = await all('open');
  const results = await all('probe');
  await all('close');
  const nodes = facts.map((one, at) => ({
    node: { id: `n${at + 1}` },
    name: `n${at + 1}`,
    network: one,
    probed: results[at],
  }));
  const findings = packetFindings(nodes as Examined[], 'n1').filter(({ check }) => !['names', 'ports'].includes(check));
  return { findings, echoes: results[0].echoes };
}

test('a closed way of encrypted networks is found, and its remedy opens it', async () => {
  const matches = ['udp dport 4790', ...((await canEncrypt()) ? ['meta l4proto esp'] : [])];
  const rules = matches.map((match) => `${match} drop;`).join(' ');
  await must(
    'nsenter',
    inside(2, 'nft', `table inet wall { chain in { type filter hook input priority 0; ${rules} }; }`),
  );
  const { findings } = await examine();
  expect(findings).toMatchObject([
    { check: 'encrypted', node: 'n2', problem: expect.stringContaining('from n1 to n2') },
  ]);
  for (const { run } of findings[0]?.remedy ?? []) await must('nsenter', inside(2, 'sh', '-c', run));
  const after = await examine();
  expect(after.findings).toEqual([]);
  expect(after.echoes).toContainEqual({ path: 'encrypted', nodeId: 'n2', bytes: 1416 });
});
