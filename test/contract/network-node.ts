/**
 * One node's network driver, in the network namespace it was started in, driven by lines of JSON on
 * standard input: `{"id":1,"call":"attach","argument":…}` → `{"id":1,"value":…}` or
 * `{"id":1,"error":…}`. Used by overlay.test.ts.
 */

import { flushCompileCache } from 'node:module';
import { createInterface } from 'node:readline';
import { messageOf } from '../../src/lib/errors.ts';
import { silentLog } from '../../src/lib/log.ts';
import { realClock, realRandom, terminalLog } from '../../src/lib/real.ts';
import { emptyNetworkState } from '../../src/model/networks/network.ts';
import type { NetworkProblem } from '../../src/model/objects.ts';
import { createNamesPart } from '../../src/worker/network/dns/index.ts';
import { composeDriver } from '../../src/worker/network/driver.ts';
import { createHostPart } from '../../src/worker/network/host/index.ts';
import { countUnrouted } from '../../src/worker/network/host/unrouted.ts';
import { createKernel, type Kernel } from '../../src/worker/network/kernel/kernel.ts';
import type { SandboxRequest } from '../../src/worker/network/network-driver.ts';
import { createOverlayPart } from '../../src/worker/network/overlay/index.ts';
import type { DriverPart } from '../../src/worker/network/parts.ts';
import { decodeState } from '../../src/worker/network/records.ts';
import { Tunnel } from '../../src/worker/network/tunnel/index.ts';

// Node.js writes it at exit otherwise, and the tests kill this process.
flushCompileCache();

const [stateDir = '', prefix = ''] = process.argv.slice(2);
/** As in the daemon: with names, and with automatic syncs. */
const isWhole = process.env['WHOLE'] !== undefined;
const hasTunnel = process.env['TUNNEL'] !== undefined;
const log = process.env['TRACE'] === undefined ? silentLog : terminalLog(new Set(['all']));
const kernels = { host: createKernel(), overlay: createKernel() };
/** Simulates a kernel that rejects rules, as when it lacks memory or a module. */
let refusesRules = false;
const moody: Kernel = {
  get changes() {
    return kernels.overlay.changes;
  },
  read: (program, args) => kernels.overlay.read(program, args),
  change: async (program, args, input) => {
    if (refusesRules && args.includes('nft')) throw new Error('nft: no');
    return kernels.overlay.change(program, args, input);
  },
  setting: (path) => kernels.overlay.setting(path),
  set: (path, value) => kernels.overlay.set(path, value),
};
const noNames: DriverPart = {
  wire: async () => new Map(),
  unwire: async () => {},
  sync: async () => [],
  close: async () => {},
  destroy: async () => {},
};
/** How long the host's part waits where it would wait a minute. */
const minuteMs = Number(process.env['MINUTE_MS'] ?? 60_000);
const hostClock: typeof realClock = {
  ...realClock,
  timer: (delayMs, run) => realClock.timer(delayMs === 60_000 ? minuteMs : delayMs, run),
};
let again = () => {};
const driver = composeDriver({ stateDir, prefix, clock: realClock, random: realRandom, log }, (fullSync) => {
  again = fullSync;
  return {
    host: createHostPart({
      clock: hostClock,
      log,
      kernel: kernels.host,
      isRouter: process.env['ROUTER'] === '1',
      ...(isWhole ? { again } : {}),
    }),
    overlay: createOverlayPart({ prefix, clock: realClock, log, kernel: moody }),
    names: isWhole
      ? createNamesPart({ stateDir: `${stateDir}/names`, clock: realClock, random: realRandom, log, again })
      : noNames,
    ...(hasTunnel && { tunnel: new Tunnel({ stateDir, clock: realClock, random: realRandom, again }) }),
  };
});
let state = emptyNetworkState;
let reported: readonly NetworkProblem[] = [];
driver.onProblems((problems) => {
  reported = problems;
});

const calls: Record<string, (argument: unknown) => Promise<unknown>> = {
  start: () => driver.start(),
  attach: (request) => driver.attach(request as SandboxRequest, new AbortController().signal),
  detach: (taskId) => driver.detach(taskId as string),
  apply: (text) => {
    state = decodeState(text as string);
    return driver.apply(state);
  },
  list: () => driver.list(),
  /** What the driver last reported by itself. */
  problems: async () => reported.map(({ message }) => message),
  reports: async () => reported,
  tunnel: async () => driver.tunnel?.report(),
  reach: async () => driver.tunnel?.reach(),
  /** Runs a full sync. Returns the number of modifying commands and the problems. */
  sync: async () => {
    const before = { host: kernels.host.changes, overlay: kernels.overlay.changes };
    again();
    const problems = await driver.apply(state);
    const { host, overlay } = kernels;
    return { host: host.changes - before.host, overlay: overlay.changes - before.overlay, problems };
  },
  refuseRules: async (refuses) => {
    refusesRules = refuses as boolean;
  },
  /** The applied version. */
  inPlace: async () => driver.inPlace()?.version ?? -1,
  unrouted: () => countUnrouted(kernels.host),
  destroy: () => driver.destroy(),
  close: () => driver.close(),
};

createInterface({ input: process.stdin }).on('line', (line) => {
  const { id, call, argument } = JSON.parse(line) as { id: number; call: string; argument: unknown };
  const answer = (body: object) => process.stdout.write(`${JSON.stringify({ id, ...body })}\n`);
  Promise.resolve(calls[call]?.(argument)).then(
    (value) => answer({ value }),
    (error: unknown) => answer({ error: messageOf(error) }),
  );
});
process.stdin.on('end', () => process.exit(0));
