/**
 * Run by programs.test.ts in a fresh network namespace; prints one JSON line of findings, and
 * watches until it is killed.
 */

import { sleep } from '../../src/lib/clock.ts';
import { messageOf } from '../../src/lib/errors.ts';
import { silentLog } from '../../src/lib/log.ts';
import { realClock } from '../../src/lib/real.ts';
import { emptyNetworkState } from '../../src/model/networks/network.ts';
import { createHostPart } from '../../src/worker/network/host/index.ts';
import { anything, firewallRules, Watch, type Watched } from '../../src/worker/network/host/watch.ts';
import { run } from '../../src/worker/system/run.ts';
import { until } from '../e2e/hosts.ts';

const nft = (lines: readonly string[]) => run('nft', ['-f', '-'], { input: `${lines.join('\n')}\n` });
const hasty = { ...realClock, timer: (_delayMs: number, next: () => void) => realClock.timer(0, next) };

/** Repeats a change until it is noticed: it may be made before the program listens. */
async function notices(watched: Watched, change: () => Promise<unknown>): Promise<boolean> {
  let isNoticed = false;
  const watch = new Watch(hasty, watched, () => {
    isNoticed = true;
  });
  watch.start();
  await until('a notice', async () => {
    await change();
    return isNoticed || undefined;
  });
  watch.start();
  return isNoticed;
}

/**
 * Whether a sync that finds no drift writes nothing. Otherwise each sync would trigger the next.
 */
async function isQuiet(): Promise<boolean> {
  const self = {
    nodeId: 'n1',
    underlay: '127.0.0.1',
    gatewaySubnet: '172.28.1.0/24',
    ingressAddress: '10.255.0.1',
    dataPathPort: 4789,
    gatewayPools: ['172.28.0.0/14'],
    ingressPool: '10.255.0.0/16',
  };
  const desired = { sandboxes: new Map(), state: { ...emptyNetworkState, self } };
  const plane = createHostPart({ clock: realClock, log: silentLog });
  await plane.sync(desired, { full: true });
  let isDisturbed = false;
  for (const watched of [anything, firewallRules]) {
    new Watch(hasty, watched, () => {
      isDisturbed = true;
    }).start();
  }
  await sleep(realClock, 1_000); // until they listen
  await plane.sync(desired, { full: true });
  await sleep(realClock, 1_000);
  return !isDisturbed;
}

const addresses = Array.from({ length: 20_000 }, (_, at) => `10.0.${at >> 8}.${at & 255}`);
await nft([
  'add table ip tsc',
  'add chain ip tsc nat',
  'add set ip tsc many { type ipv4_addr; }',
  `add element ip tsc many { ${addresses.join(', ')} }`,
]);
const listed = await run('nft', ['list', 'set', 'ip', 'tsc', 'many']);
// `nft monitor` reads all sets before it listens, and begins anew after each change meanwhile.
await nft(['delete set ip tsc many']);
const found = {
  elements: listed.match(/10\.0\./g)?.length,
  missing: await run('ip', ['-batch', '-'], { input: 'link set lo up\nlink delete gone\n' }).catch(messageOf),
  rules: await notices(firewallRules, () => nft(['add rule ip tsc nat accept', 'flush chain ip tsc nat'])),
  links: await notices(anything, () => run('ip', ['-batch', '-'], { input: 'link set lo down\nlink set lo up\n' })),
  isQuiet: await isQuiet(),
};
process.stdout.write(`${JSON.stringify(found)}\n`);
process.stdin.resume();
