import { expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { seededRandom } from '../../lib/random.ts';
import { flatten } from '../../lib/testing/flatten.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { defaultClusterNetwork, emptyNetworkState, type NetworkState } from '../../model/networks/network.ts';
import { assignedTask } from '../testing/tasks.ts';
import { MemoryExecutor } from './memory.ts';
import { executorContract } from './testing/contract.ts';

const networkState: NetworkState = {
  ...emptyNetworkState,
  version: 1,
  self: {
    nodeId: 'node',
    underlay: '192.0.2.1',
    gatewaySubnet: '172.28.0.0/24',
    ingressAddress: '10.255.0.1',
    ...defaultClusterNetwork,
  },
  networks: new Map([
    [
      'net',
      {
        id: 'net',
        name: 'net',
        driver: 'overlay',
        vni: 4097,
        subnets: [{ subnet: '10.0.0.0/24', gateway: '10.0.0.1' }],
        internal: false,
        options: {},
      },
    ],
  ]),
};

executorContract('in memory', async () => {
  const clock = new VirtualClock();
  const executor = new MemoryExecutor({
    clock,
    random: seededRandom(1),
    prepareMs: [5, 50],
    startMs: [1, 20],
    stopMs: [1, 30],
    networksMs: [1, 30],
    program: ({ id }, process) => id === 'stubborn' && process.trap(() => process.write('term\n')),
  });
  executor.failImage('missing:1', new ClusterError('not_found', 'No such image: missing:1'));
  const codes = new Map<string, number>();
  const printing = new Set<string>();
  let count = 0;
  const next = () => assignedTask(`task-${++count}`);
  return {
    executor,
    restarted: async () => executor,
    longTask: next,
    endingTask: (exitCode) => {
      const task = next();
      codes.set(task.id, exitCode);
      return task;
    },
    printingTask: () => {
      const task = next();
      codes.set(task.id, 0);
      printing.add(task.id);
      return task;
    },
    finish: (taskId) => {
      if (printing.has(taskId)) for (const line of [1, 2, 3]) executor.write(taskId, `line-${line}\n`);
      executor.exit(taskId, codes.get(taskId) ?? 0);
    },
    attachedTasks: () => {
      const attached = (host: number) =>
        assignedTask(`task-${++count}`, { attachments: [{ networkId: 'net', addresses: [`10.0.0.${host}/24`] }] });
      const { networks: network } = executor;
      if (network === undefined) throw new Error('no networks');
      return { tasks: [attached(5), attached(6)], state: networkState, network };
    },
    stubbornTask: (graceMs) => ({
      task: assignedTask('stubborn', { spec: { ContainerSpec: { Image: 'a', StopGracePeriod: graceMs * 1e6 } } }),
      failCheck: () => executor.failCheck('stubborn'),
      signalled: () => clock.until(() => executor.signals('stubborn') > 0),
    }),
    badTask: () => assignedTask('bad', { spec: { ContainerSpec: { Image: 'missing:1' } } }),
    settle: (work) => clock.settle(work),
    close: async () => {},
  };
});

test('of a long log the newest lines are kept, and who follows it misses none', async () => {
  const clock = new VirtualClock();
  const executor = new MemoryExecutor({ clock, random: seededRandom(1) });
  const task = assignedTask('long');
  const controller = executor.controller(task, { secret: () => undefined, config: () => undefined });
  const { signal } = new AbortController();
  await clock.settle(controller.prepare(signal));
  await clock.settle(controller.start(signal));
  const query = { stdout: true, stderr: true, follow: true, tail: -1, since: 0, until: 0 };
  const read = async (follow: boolean) => {
    const numbers: number[] = [];
    for await (const { text } of flatten(executor.logs(task.id, { ...query, follow }, signal)))
      numbers.push(Number(text));
    return numbers;
  };
  const following = read(true);
  for (let line = 1; line <= 12_000; line++) {
    executor.write(task.id, `${line}`);
    if (line % 1_000 === 0) await clock.advance(1);
  }
  executor.exit(task.id, 0);
  expect(await clock.settle(following)).toEqual(Array.from({ length: 12_000 }, (_, at) => at + 1));
  const kept = await clock.settle(read(false));
  expect([kept[0], kept.at(-1)]).toEqual([5_001, 12_000]);
});

test.each(['exit', 'shutdown', 'halt', 'reboot', 'never started'])(
  'a container frees its address when it ends, although its task stays: %s',
  async (end) => {
    const clock = new VirtualClock();
    const executor = new MemoryExecutor({ clock, random: seededRandom(1), networksMs: [1, 1] });
    await clock.settle(executor.networks.apply(networkState));
    const { signal } = new AbortController();
    const prepare = async (id: string) => {
      const controller = executor.controller(assignedTask(id), { secret: () => undefined, config: () => undefined });
      await clock.settle(controller.prepare(signal));
      expect((await controller.status())?.gateway).toBe('172.28.0.2');
      return controller;
    };
    const first = await prepare('first');
    if (end !== 'never started') await clock.settle(first.start(signal));
    if (end === 'exit') executor.exit('first', 0);
    else if (end === 'reboot') executor.reboot();
    else await clock.settle(end === 'halt' ? first.halt() : first.shutdown());
    await prepare('second');
    expect(await executor.existing()).toEqual(['first', 'second']);
  },
);
