import { describe, expect, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { emptyNetworkState, type NetworkState, type PeerRecord } from '../../../model/networks/network.ts';
import { Connections } from '../kernel/connections.ts';
import { NotedKernel } from '../kernel/testing/noted-kernel.ts';
import { Departures } from './departures.ts';

const there = { nodeId: 'there', underlay: 'x', gatewaySubnet: '172.28.2.0/24', ingressAddress: '10.255.0.2' };

/** Addresses of active endpoints, and of others. */
function state(
  active: readonly string[],
  idle: readonly string[] = [],
  peers: readonly PeerRecord[] = [there],
): NetworkState {
  return {
    ...emptyNetworkState,
    peers: new Map(peers.map((peer) => [peer.nodeId, peer])),
    tasks: new Map(
      [...active, ...idle].map((address) => [
        address,
        {
          taskId: address,
          nodeId: 'there',
          serviceId: 's',
          names: [],
          attachments: [{ networkId: 'net', addresses: [`${address}/16`] }],
          active: active.includes(address),
        },
      ]),
    ),
  };
}

function open() {
  const [clock, kernel] = [new VirtualClock(), new NotedKernel()];
  const departures = new Departures(new Connections(kernel, { clock, log: silentLog }));
  const change = (next: NetworkState) => departures.changed('net', 'ns', next);
  /** What was forgotten meanwhile, in the words of conntrack. */
  const after = async (ms: number) => {
    await clock.advance(ms);
    return kernel.given.splice(0).map((call) => call.replace('nsenter --net=/run/netns/ns conntrack -D ', ''));
  };
  return { change, after };
}

const [a, b] = ['10.1.0.11', '10.1.0.12'];
const all = (address: string) => `--reply-src ${address}`;

describe('connections to endpoints of a network', () => {
  test('that leave lose what has only begun; that are gone lose all; that are lost keep the direct ones', async () => {
    const { change, after } = open();
    change(state([a, b]));
    change(state([a], [b]));
    expect(await after(490)).toEqual([]);
    expect(await after(20)).toEqual([`-p udp ${all(b)}`, `-p tcp --state SYN_SENT ${all(b)}`]);
    change(state([a]));
    expect(await after(1)).toEqual([all(b)]);
    change(state([], [a], [{ ...there, down: true }]));
    expect(await after(1)).toEqual([`${all(a)} --dst-nat`]);
    change(state([]));
    expect(await after(1)).toEqual([all(a)]);
  });

  test('that leave and come back at once lose nothing', async () => {
    const { change, after } = open();
    change(state([a, b]));
    change(state([], [a, b]));
    change(state([a]));
    expect(await after(1_000)).toEqual([all(b)]);
  });

  test('on a node that was removed are cut', async () => {
    const { change, after } = open();
    change(state([a]));
    change(state([], [a], []));
    expect(await after(1)).toEqual([all(a)]);
  });
});
