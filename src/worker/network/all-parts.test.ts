/** The order in which the tunnel and the other parts change. */
import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { emptyNetworkState } from '../../model/networks/network.ts';
import { AllParts } from './all-parts.ts';
import type { Desired, DriverPart, SandboxRecord, TunnelPart } from './parts.ts';

const desired: Desired = { state: emptyNetworkState, sandboxes: new Map() };

/** `failing`: the name of the call that throws. */
async function syncWith(failing?: string) {
  const calls: string[] = [];
  const call = (name: string) => async () => {
    calls.push(name);
    if (name === failing) throw new Error('broken');
    return [];
  };
  const part = (name: string) => ({ sync: call(name) }) as unknown as DriverPart;
  const report = () => ({ step: 'send', turn: 2 });
  const tunnel = { open: call('open'), tidy: call('tidy'), report } as unknown as TunnelPart;
  const others = { host: part('host'), overlay: part('overlay'), names: part('names'), tunnel };
  const parts = new AllParts(part('namespaces'), others, silentLog);
  return { parts, calls, outcome: await parts.sync(desired, true) };
}

test('the tunnel opens before anything sends VXLAN, and is tidied after it', async () => {
  const { calls, outcome } = await syncWith();
  expect(calls).toEqual(['namespaces', 'open', 'overlay', 'host', 'tidy', 'names']);
  expect(outcome).toMatchObject({ tunnel: { turn: 2 }, needsRetry: false });
});

test("without the tunnel's guards no network is made and no container wired", async () => {
  const { parts, calls, outcome } = await syncWith('open');
  expect(calls).toEqual(['namespaces', 'open', 'names']);
  expect(outcome).toMatchObject({ tunnel: { turn: 0 }, needsRetry: true, isBehind: true });
  const failures = await parts.wire([{ taskId: 'web' } as SandboxRecord], desired);
  expect(String(failures.get('web'))).toContain('might leave in clear');
});

test('while an overlay network is behind, the old way stays and the step is not reported', async () => {
  const { calls, outcome } = await syncWith('overlay');
  expect(calls).not.toContain('tidy');
  expect(outcome.tunnel?.turn).toBe(0);
});
