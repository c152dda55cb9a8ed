import { createServer, get, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, expect, test } from 'vitest';
import type { Clock } from '../lib/clock.ts';
import { seededRandom } from '../lib/random.ts';
import { realClock, realRandom } from '../lib/real.ts';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import type { AssignedTask } from '../model/messages/assignment.ts';
import { emptyNetworkState, type NetworkState } from '../model/networks/network.ts';
import type { NetworkProblem } from '../model/objects.ts';
import { memoryDescription } from '../worker/executor/memory.ts';
import { executorContract } from '../worker/executor/testing/contract.ts';
import { assignedTask } from '../worker/testing/tasks.ts';
import { answerFor } from './page.ts';
import { PublishedPorts } from './ports.ts';
import { EmbeddedRuntime } from './runtime.ts';

let count = 0;
const task = (Args: readonly string[], over: Partial<AssignedTask> = {}, Env: readonly string[] = []) =>
  assignedTask(`task-${++count}`, { spec: { ContainerSpec: { Image: 'busybox', Args, Env } }, ...over });

executorContract('embedded', async () => {
  const clock = new VirtualClock();
  const ports = new PublishedPorts(() => {});
  const executor = new EmbeddedRuntime({ clock, random: seededRandom(1), description: memoryDescription, ports });
  return {
    executor,
    restarted: async () => executor,
    longTask: () => task([]),
    endingTask: (exitCode) => task(['sh', '-c', `sleep 1; exit ${exitCode}`]),
    printingTask: () => task(['sh', '-c', 'sleep 1; echo line-1; echo line-2; echo line-3']),
    finish: () => {},
    // Every image can be had here. What refuses a task is a template without a meaning.
    badTask: () => task([], {}, ['A={{.Nothing}}']),
    settle: (work) => clock.settle(work),
    close: async () => {},
  };
});

describe('published ports', () => {
  const closing: (() => void)[] = [];
  afterEach(() => {
    for (const close of closing.splice(0)) close();
  });

  const never = new AbortController().signal;
  const nothing = { secret: () => undefined, config: () => undefined };
  const hostPort = (PublishedPort: number) =>
    ({
      endpoint: { Ports: [{ PublishMode: 'host', Protocol: 'tcp', TargetPort: 80, PublishedPort }] },
    }) satisfies Partial<AssignedTask>;

  /** The two seconds until a port is tried again are short. */
  const clock: Clock = { ...realClock, timer: (ms, run) => realClock.timer(ms / 100, run) };

  function runtime() {
    const ports = new PublishedPorts((port, incoming, response) => {
      const page = made.targetsOf(port).flatMap((id) => made.page(id) ?? [])[0];
      if (page === undefined) incoming.socket.destroy();
      else answerFor(page, incoming, response);
    });
    const made = new EmbeddedRuntime({ clock, random: realRandom, description: memoryDescription, ports });
    return made;
  }

  async function started(executor: EmbeddedRuntime, one: AssignedTask) {
    const controller = executor.controller(one, nothing);
    await controller.prepare(never);
    await controller.start(never);
    return controller;
  }

  function text(port: number, method = 'GET', path = '/'): Promise<string> {
    return new Promise((resolve, reject) => {
      const asked = request({ host: '127.0.0.1', port, method, path }, async (response) => {
        resolve(Buffer.concat(await response.toArray()).toString());
      });
      asked.on('error', reject).end();
    });
  }

  /** A port of this machine that another program has until `free`. */
  async function squatter() {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const free = () => new Promise<void>((resolve) => server.close(() => resolve()));
    closing.push(() => server.close());
    return { port: (server.address() as AddressInfo).port, free };
  }

  test('a task says who it is on its port, and ends with code 1 when asked to', async () => {
    const executor = runtime();
    const one = task(['nginx'], hostPort(0), ['NODE={{.Node.Hostname}}', 'A=<b>']);
    const controller = await started(executor, one);
    const [{ PublishedPort: port = 0 } = {}] = controller.ports();
    const page = await text(port);
    expect(page).toContain('<h1>web.1 on memory</h1>');
    expect(page).toMatch(/env +NODE=memory\n +A=&lt;b&gt;\n/);
    expect(await text(port, 'POST', '/fail')).toBe('web.1 on memory ends with exit code 1\n');
    expect(await controller.wait(never)).toMatchObject({ exitCode: 1 });
    await expect(text(port)).rejects.toThrow('ECONNREFUSED');
    expect(controller.ports()).toEqual([]);
  });

  test('a port in host mode that another program has refuses the task, and says so', async () => {
    const { port, free } = await squatter();
    const executor = runtime();
    const controller = executor.controller(task([], hostPort(port)), nothing);
    await controller.prepare(never);
    await expect(controller.start(never)).rejects.toThrow(
      `another program has port ${port} of this machine: stop that, or publish another port`,
    );
    await free();
    const next = await started(executor, task([], hostPort(port)));
    expect(next.ports()).toMatchObject([{ PublishedPort: port }]);
    await next.remove();
  });

  test('a port of the mesh that another program has is a problem of the node until it is free', async () => {
    const { port, free } = await squatter();
    const { networks } = runtime();
    const service = { id: 's', name: 'web', mode: 'vip', networks: [] } as const;
    const ports = [{ protocol: 'tcp', published: port, target: 80, source: 'preserve' }] as const;
    const state: NetworkState = { ...emptyNetworkState, version: 1, services: new Map([['s', { ...service, ports }]]) };
    const reported = new Promise<readonly NetworkProblem[]>((resolve) => networks.onProblems(resolve));
    expect(await networks.apply(state)).toMatchObject([
      { serviceId: 's', message: expect.stringContaining(`another program has port ${port}`) },
    ]);
    await free();
    expect(await reported).toEqual([]);
    await networks.destroy();
    const refused = new Promise((resolve) => get({ host: '127.0.0.1', port }).on('error', resolve));
    expect(await refused).toMatchObject({ code: 'ECONNREFUSED' });
  });
});
