/** Walks the options of networks: a node carries out each one that the managers accept. */
import { expect, test } from 'vitest';
import { optionsOf } from '../../../manager/controlapi/network-spec.ts';
import { emptyNetworkState, type NetworkRecord } from '../../../model/networks/network.ts';
import type { Labels } from '../../../model/spec.ts';
import {
  ipvlanModeOption,
  macvlanModeOption,
  mtuOption,
  parentOption,
  sharedSubnetOption,
  vxlanIdOption,
} from '../../../model/values/network-options.ts';
import { NotedKernel } from '../kernel/testing/noted-kernel.ts';
import { linkOf, wireLink } from './lan.ts';
import { planNetwork } from './plan.ts';

/** Every option, with a value that is not its default. */
const everything: Labels = {
  [mtuOption]: '1300',
  [vxlanIdOption]: '5000',
  [sharedSubnetOption]: 'true',
  encrypted: 'false',
  [parentOption]: 'eth7',
  [macvlanModeOption]: 'private',
  [ipvlanModeOption]: 'l3',
};

/** Options that change nothing on the node, with the reason. */
const elsewhere: Labels = {
  [vxlanIdOption]: 'the allocator',
  [sharedSubnetOption]: 'the allocator',
  encrypted: 'there is one value',
};

const rows = Object.entries(optionsOf).flatMap(([driver, options]) =>
  Object.entries(options).map(([option, check]) => ({ driver: driver as NetworkRecord['driver'], option, check })),
);

const addresses = ['10.0.1.11/24'];
const sandbox = { taskId: 't1', mode: 'own', netns: 'tsc-t1', attachments: [{ networkId: 'n1', addresses }] } as const;
const placed = { ...sandbox, hostPorts: [], nameservers: [] };
const self = {
  nodeId: 'here',
  underlay: '192.168.0.1',
  gatewaySubnet: '172.28.1.0/24',
  ingressAddress: '10.255.0.1',
  dataPathPort: 4789,
  gatewayPools: ['172.28.0.0/14'],
  ingressPool: '10.255.0.0/16',
};

/** What the node makes of a network with these options. */
async function carriedOut(driver: NetworkRecord['driver'], options: Labels): Promise<string> {
  const subnets = [{ subnet: '10.0.1.0/24', gateway: '10.0.1.1' }];
  const network = { id: 'n1', name: 'app', driver, vni: 4097, subnets, internal: false, options };
  if (driver === 'overlay') {
    const { state } = planNetwork(network, self, {
      desired: { sandboxes: new Map([[placed.taskId, placed]]), state: { ...emptyNetworkState, self } },
      prefix: 'tsc',
      underlay: { address: self.underlay, isLocal: true, innerMtu: 1450 },
      bridgeNetfilter: true,
      remote: new Map(),
    });
    return JSON.stringify([...state.links].map(([name, { attributes }]) => [name, ...attributes]));
  }
  const kernel = new NotedKernel();
  const problem = await wireLink(kernel, linkOf(placed, network, 0)).catch(String);
  // The name of the link is a hash of its options.
  return `${problem} ${kernel.given.join('\n').replace(/alias .*/, '')}`;
}

test.each(rows)('$driver: $option', async ({ driver, option, check }) => {
  check(everything[option] ?? '', { Name: 'app', Driver: driver, Labels: {} });
  const { [option]: _, ...others } = everything;
  const isSame = (await carriedOut(driver, others)) === (await carriedOut(driver, everything));
  expect(isSame).toBe(option in elsewhere);
});
