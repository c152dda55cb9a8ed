/** The fence around test hosts. A namespace of this test stands in for the machine and all behind it. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { Host, Hosts, must } from './hosts.ts';

const beyond = { v4: '10.204.10.1', v6: 'fd00:204:10::1' };
let hosts: Hosts;
let machine: Host;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'fen', network: '10.204.9', count: 1 });
  machine = new Host(hosts, 254);
  const ip = (host: Host, ...lines: string[]) => must('ip', ['-n', host.namespace, '-batch', '-'], lines.join('\n'));
  await must('ip', ['netns', 'add', machine.namespace]);
  await must('ip', ['link', 'set', 'fen0', 'netns', machine.namespace]);
  await ip(
    machine,
    'link set fen0 up',
    `addr add ${hosts.outside}/24 dev fen0`,
    `addr add ${beyond.v4}/32 dev fen0`,
    `addr add ${beyond.v6}/64 dev fen0 nodad`,
  );
  await ip(hosts.host(1), 'addr add fd00:204:10::2/64 dev eth0 nodad');
});

afterAll(() => hosts.down());

async function reaches(address: string): Promise<boolean> {
  return (await hosts.host(1).run('busybox', ['ping', '-c', '1', '-W', '2', address])).code === 0;
}

test('a host reaches the test, and no address beyond its network', async () => {
  const reachesBeyond = () => Promise.all([beyond.v4, beyond.v6].map(reaches));
  await expect.poll(() => reaches(hosts.outside)).toBe(true);
  expect(await reachesBeyond()).toEqual([false, false]);

  await hosts.removeFence();
  await expect.poll(reachesBeyond).toEqual([true, true]);
});
