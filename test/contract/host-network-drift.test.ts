/**
 * What a whole driver notices by itself. The minute after a change is a second on node 1, and never
 * ends on node 2. Each change is made twice, since a sync that is under way could mend the first.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Lab, outside } from './network-lab.ts';

const lab = new Lab('tscdf', 2);
const [quick, slow] = lab.nodes;
const problems = () => slow.call('problems');

async function change(node: typeof quick, line: string): Promise<void> {
  expect(await node.run('sh', '-ec', line)).toMatchObject({ code: 0 });
}

beforeAll(async () => {
  quick.env = { WHOLE: '1', MINUTE_MS: '1000' };
  slow.env = { WHOLE: '1', MINUTE_MS: '86400000' };
  await lab.up();
  await lab.serveOutside();
  await lab.runWeb(slow);
});

afterAll(async () => {
  // This ends the DNS processes.
  for (const node of lab.nodes) await node.call('destroy').catch(() => {});
  await lab.down();
});

test.each([
  ['a deleted route is back after the minute', quick, 'ip route delete 172.28.2.0/24'],
  ['forwarding is back without the minute', slow, 'sysctl -w net.ipv4.ip_forward=0'],
])('%s', async (_, node, line) => {
  for (let turn = 0; turn < 2; turn++) {
    await change(node, line);
    await expect.poll(() => lab.askWeb(quick.underlay)).toEqual([`w2 ${outside}`]);
  }
});

test.each([
  ['address', '10.1.0.200/24 dev eth0', /^network front: .* route to 10\.1\.0\.0\/24 of eth0/],
  ['address', '10.1.0.200/32 dev eth0', /^network front: .* route to 10\.1\.0\.200\/32 of eth0/],
  ['route', `172.29.0.0/16 via ${outside}`, /^the gateway pool .* route to 172\.29\.0\.0\/16 of eth0/],
])('the overlap of a new %s %s is reported and withdrawn without the minute', async (kind, what, expected) => {
  await change(slow, `ip ${kind} add ${what}`);
  await expect.poll(problems).toEqual([expect.stringMatching(expected)]);
  await change(slow, `ip ${kind} delete ${what}`);
  await expect.poll(problems).toEqual([]);
});

test('the overlap of a new network is in the answer to its record', async () => {
  const subnets = [{ subnet: '10.99.0.0/25', gateway: '10.99.0.1' }];
  lab.networks.set('late', {
    id: 'late',
    name: 'late',
    driver: 'overlay',
    vni: 4120,
    subnets,
    internal: false,
    options: {},
  });
  await lab.tell();
  expect(await problems()).toEqual([expect.stringMatching(/^network late: subnet 10\.99\.0\.0\/25 overlaps/)]);
});
