/**
 * The way of a packet over an encrypted network. What the driver gives its tools becomes a script
 * for two hosts. The script runs on this kernel if it has IPsec ESP, and else on user-mode Linux, a
 * kernel that is a program. That one has no nftables for IP, so the script leaves them out.
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { emptyNetworkState, type NetworkState } from '../../src/model/networks/network.ts';
import type { NetworkKey } from '../../src/model/objects.ts';
import type { Kernel } from '../../src/worker/network/kernel/kernel.ts';
import { emptyNamespace } from '../../src/worker/network/kernel/state.ts';
import { Tables } from '../../src/worker/network/kernel/table.ts';
import { canEncrypt } from '../../src/worker/network/kernel/xfrm.ts';
import { Encryption } from '../../src/worker/network/overlay/encryption.ts';
import { planNetwork, remoteEntries } from '../../src/worker/network/overlay/plan.ts';
import { applyPlan } from '../../src/worker/network/overlay/sync.ts';
import { findProgram, notInstalled } from '../../src/worker/system/programs.ts';
import { execute } from '../e2e/hosts.ts';
import { runOnUml } from './user-mode-linux.ts';

const quoted = (word: string) => `'${word.replaceAll("'", `'\\''`)}'`;

/** Writes down what it should do, as lines for a shell in the namespace of a host. */
class ScriptKernel implements Kernel {
  readonly changes = 0;
  readonly #host: string;
  #lines: string[] = [];

  constructor(host: string) {
    this.#host = host;
  }

  take(): string {
    const lines = this.#lines.join('\n');
    this.#lines = [];
    return lines;
  }

  async read(): Promise<string> {
    return '';
  }

  async change(program: string, args: readonly string[], input = ''): Promise<string> {
    const command = ['nsenter', `--net=/run/netns/${this.#host}`, program, ...args].map(quoted).join(' ');
    if (!args.includes('nft')) this.#lines.push(`${command} <<'INPUT'\n${input}INPUT`);
    return '';
  }

  async setting(): Promise<undefined> {}
  async set(): Promise<void> {}
}

const key = (number: number): NetworkKey => ({ number, secret: `${number}`.repeat(64) });
const peerOf = (at: number) => ({
  nodeId: `n${at}`,
  underlay: `10.99.0.${at}`,
  gatewaySubnet: `172.28.${at}.0/24`,
  ingressAddress: `10.255.0.${at}`,
  dataPathPort: 4789,
  gatewayPools: ['172.28.0.0/14'],
  ingressPool: '10.255.0.0/16',
});
const on = (at: number) => [{ networkId: 'app', addresses: [`10.1.0.1${at}/24`] }];

/** One of two nodes, with a container that has the address 10.1.0.11 or 10.1.0.12. */
class ScriptNode {
  readonly #at: number;
  readonly #kernel: ScriptKernel;
  readonly #encryption: Encryption;

  constructor(at: number) {
    this.#at = at;
    this.#kernel = new ScriptKernel(`h${at}`);
    this.#encryption = new Encryption(this.#kernel);
  }

  #state(keys: readonly NetworkKey[]): NetworkState {
    const other = 3 - this.#at;
    const subnets = [{ subnet: '10.1.0.0/24', gateway: '10.1.0.1' }];
    const network = { id: 'app', name: 'app', driver: 'overlay' as const, vni: 4097, subnets, internal: false };
    const task = {
      taskId: 't',
      nodeId: `n${other}`,
      serviceId: 's',
      names: [],
      attachments: on(other),
      active: true,
    };
    return {
      ...emptyNetworkState,
      peers: new Map([[`n${other}`, peerOf(other)]]),
      networks: new Map([['app', { ...network, options: { encrypted: '' }, keys }]]),
      tasks: new Map([['t', task]]),
    };
  }

  async use(...keys: readonly NetworkKey[]): Promise<string> {
    await this.#encryption.bring(peerOf(this.#at), this.#state(keys));
    return this.#kernel.take();
  }

  async wire(): Promise<string> {
    const [self, state] = [peerOf(this.#at), this.#state([])];
    const network = state.networks.get('app') ?? expect.fail();
    const sandbox = { taskId: 'c', mode: 'own' as const, netns: `c${this.#at}`, hostPorts: [], nameservers: [] };
    const plan = planNetwork(network, self, {
      desired: { state, sandboxes: new Map([['c', { ...sandbox, attachments: on(this.#at) }]]) },
      prefix: `h${this.#at}`,
      underlay: { address: self.underlay, isLocal: true, innerMtu: 1450 },
      bridgeNetfilter: false,
      remote: remoteEntries(network, self, state),
    });
    const tables = new Tables(this.#kernel, plan.netns, true);
    await applyPlan(this.#kernel, plan, { state: emptyNamespace, tables });
    return `ip netns add ${plan.netns}; ip netns add ${sandbox.netns}\n${this.#kernel.take()}`;
  }
}

const hosts = `
ip netns add sw; ip -n sw link add br0 type bridge; ip -n sw link set br0 up
for at in 1 2; do
  ip netns add h$at; ip -n sw link add p$at type veth peer name eth0 netns h$at; ip -n sw link set p$at master br0 up
  ip -n h$at link set lo up; ip -n h$at addr add 10.99.0.$at/24 dev eth0; ip -n h$at link set eth0 up
done
ip netns exec sw nft -f - <<'END'
table bridge seen {
  chain forward {
    type filter hook forward priority 0;
    ip protocol != esp counter
    ip frag-off & 0x3fff != 0 counter
  }
}
END
ping() { ip netns exec c1 busybox ping -q -W 10 "$@" 10.1.0.12 | grep -o '[0-9]* packets received'; }
outside() { ip netns exec sw nft list table bridge seen | grep -o 'packets [0-9]*' | tr '\\n' ' '; echo; }
`;

async function script(): Promise<string> {
  const [one, two] = [new ScriptNode(1), new ScriptNode(2)];
  const both = async (...keys: readonly NetworkKey[]) => [await one.use(...keys), 'sleep 1', await two.use(...keys)];
  return [
    ...['set -e', hosts, ...(await both(key(1))), await one.wire(), await two.wire()],
    ...[
      'echo "= small: $(ping -c 3)"',
      'echo "= full: $(ping -c 3 -s 1388)"',
      'echo "= not ESP, in fragments: $(outside)"',
    ],
    // All the time one of the nodes has keys that the other has not.
    ...['ping -c 12 > /run/during &', ...(await both(key(1), key(2))), ...(await both(key(2), key(1)))],
    ...[...(await both(key(2), key(3))), 'wait', 'echo "= while keys change: $(cat /run/during)"'],
    ...['ip -n h1 xfrm policy flush', 'echo "= in clear: $(ping -c 2)"', 'echo "= not ESP, in fragments: $(outside)"'],
  ].join('\n');
}

/** Runs the script where this kernel has ESP. */
async function runHere(path: string): Promise<string> {
  const lines = `mount -t tmpfs run /run && mkdir /run/netns && sh ${path} 2>&1`;
  return (await execute('unshare', ['--net', '--mount', 'sh', '-c', lines])).stdout;
}

test('what leaves a host is encrypted, also while keys change, and what comes in clear is dropped', async (context) => {
  const uml = findProgram('linux.uml');
  const isHere = await canEncrypt();
  if (!isHere && uml === undefined) {
    const note = `Encrypted networks were not tried: this kernel has no IPsec ESP, and ${notInstalled('linux.uml')}`;
    process.stderr.write(`${note}\n`);
    return context.skip(note);
  }
  const directory = mkdtempSync(join(tmpdir(), 'tsc-encrypted-'));
  const path = join(directory, 'script');
  writeFileSync(path, await script());
  const stdout = uml === undefined || isHere ? await runHere(path) : await runOnUml(uml, path);
  rmSync(directory, { recursive: true });
  expect(
    [...stdout.matchAll(/^= (.*?)\s*$/gm)].map(([, line]) => line),
    stdout,
  ).toEqual([
    'small: 3 packets received',
    'full: 3 packets received',
    'not ESP, in fragments: packets 0 packets 0',
    'while keys change: 12 packets received',
    'in clear: 0 packets received',
    'not ESP, in fragments: packets 2 packets 0',
  ]);
});
