/**
 * One of two hosts that have a task on an encrypted network, but no driver. Each line of input
 * makes it examine the other host (`open`, `probe`, `close`), and it answers with a line of JSON.
 */
import { createInterface } from 'node:readline';
import { realClock } from '../../src/lib/real.ts';
import { emptyNetworkState, type NetworkState } from '../../src/model/networks/network.ts';
import { createKernel } from '../../src/worker/network/kernel/kernel.ts';
import { canEncrypt } from '../../src/worker/network/kernel/xfrm.ts';
import { Encryption } from '../../src/worker/network/overlay/encryption.ts';
import { Probe } from '../../src/worker/network/probe.ts';

const [network, at] = [process.argv[2], Number(process.argv[3])];
const recordOf = (index: number) => ({
  nodeId: `n${index}`,
  underlay: `${network}.${index}`,
  gatewaySubnet: `172.28.${index}.0/24`,
  ingressAddress: `10.255.0.${index}`,
  dataPathPort: 4789,
  gatewayPools: [],
  ingressPool: '10.255.0.0/16',
});
const [self, peer] = [recordOf(at), recordOf(3 - at)];
const app = { id: 'app', name: 'app', driver: 'overlay' as const, vni: 4097, subnets: [], internal: false };
const attachments = [{ networkId: 'app', addresses: [] }];
const state: NetworkState = {
  ...emptyNetworkState,
  self,
  peers: new Map([[peer.nodeId, peer]]),
  networks: new Map([['app', { ...app, options: { encrypted: '' }, keys: [{ number: 1, secret: '1'.repeat(64) }] }]]),
  tasks: new Map([['t', { taskId: 't', nodeId: self.nodeId, serviceId: 's', names: [], attachments, active: true }]]),
};
if (await canEncrypt()) await new Encryption(createKernel()).bring(self, state);

const options = { network: { inPlace: () => state, list: async () => ['t'] }, prefix: 'none', clock: realClock };
const ids = [peer.nodeId];
let probe = new Probe(options);
for await (const line of createInterface({ input: process.stdin })) {
  if (line === 'open') probe = new Probe(options);
  const work =
    line === 'open'
      ? probe.open(ids)
      : line === 'probe'
        ? probe.send({ nodeIds: ids, encryptedIds: ids })
        : probe.close();
  console.log(JSON.stringify((await work) ?? null));
}
process.exit();
