/**
 * The suite that every Executor passes. The harness says how to make tasks that live long, end, or
 * print on that executor.
 */
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { isKind } from '../../../lib/errors.ts';
import type { AssignedTask, LogLine, LogQuery } from '../../../model/messages/assignment.ts';
import { emptyNetworkState, type NetworkState } from '../../../model/networks/network.ts';
import { contains, parseBlock } from '../../../model/values/ip.ts';
import type { NetworkStateDriver } from '../../network/network-driver.ts';
import type { Controller, Dependencies, ExecOptions, Executor } from '../port.ts';

interface AttachedTasks {
  readonly tasks: readonly [AssignedTask, AssignedTask];
  readonly state: NetworkState;
  readonly network: NetworkStateDriver;
}

/** A healthy task that logs `term` for each stop signal, and runs on. */
interface StubbornTask {
  readonly task: AssignedTask;
  /** Makes its check fail from now on. */
  failCheck(): void;
  /** Resolves when no crash of the agent would leave its signal in doubt. */
  signalled(): Promise<unknown>;
}

export interface ExecutorHarness {
  readonly executor: Executor;
  /**
   * Makes a new executor on the same host, as after an agent restart. The old one is no longer
   * used.
   */
  restarted(): Promise<Executor>;
  /** Makes a task whose process runs until it is stopped. Each task has a fresh id. */
  longTask(): AssignedTask;
  /**
   * Makes a task whose process ends by itself, soon after its start (or when `finish` is called),
   * with this code.
   */
  endingTask(exitCode: number): AssignedTask;
  /** Makes the process of an ending task end, if it does not by itself. */
  finish(taskId: string): void;
  /**
   * Makes a task that writes `line-1` … `line-3` to stdout and then ends (`finish`) with code 0.
   */
  printingTask(): AssignedTask;
  /** Makes a task whose image cannot be pulled. */
  badTask(): AssignedTask;
  /**
   * Makes two tasks on a network, with the state that they need. Absent: this executor is tested
   * without networks.
   */
  attachedTasks?(): AttachedTasks;
  /**
   * Makes a task that ignores its stop signal. Absent: this executor's programs handle no signals.
   */
  stubbornTask?(graceMs: number): StubbornTask;
  /** Awaits; a harness with a simulated clock drives it meanwhile. */
  settle<T>(work: Promise<T>): Promise<T>;
  close(): Promise<void>;
}

const nothing: Dependencies = { secret: () => undefined, config: () => undefined };
const everything: LogQuery = { stdout: true, stderr: true, follow: false, tail: -1, since: 0, until: 0 };

/** The fixture of a test group. Each test gets a fresh `harness`. */
interface Subject {
  harness: ExecutorHarness;
  run(task: AssignedTask): Promise<Controller>;
}

const never = () => new AbortController().signal;

export function executorContract(name: string, make: () => Promise<ExecutorHarness>): void {
  describe(`executor contract: ${name}`, () => {
    let current: ExecutorHarness | undefined;
    const subject: Subject = {
      get harness() {
        if (current === undefined) throw new Error('no harness outside of a test');
        return current;
      },
      async run(task) {
        const controller = this.harness.executor.controller(task, nothing);
        await this.harness.settle(controller.prepare(never()));
        await this.harness.settle(controller.start(never()));
        return controller;
      },
    };
    beforeEach(async () => {
      current = await make();
    });
    afterEach(() => subject.harness.close());
    stepTests(subject);
    endTests(subject);
    slowStopTests(subject);
    unstartedTests(subject);
    logTests(subject);
    execTests(subject);
    networkTests(subject);
  });
}

function stepTests(subject: Subject): void {
  test('a task is unknown before prepare, runs after start, and its exit code is reported', async () => {
    const { harness } = subject;
    const task = harness.endingTask(3);
    const controller = harness.executor.controller(task, nothing);
    expect(await harness.settle(controller.status())).toBeUndefined();
    await harness.settle(controller.prepare(never()));
    expect(await harness.settle(harness.executor.existing())).toContain(task.id);
    await harness.settle(controller.start(never()));
    const heard: number[] = [];
    const exit = controller.wait(never(), (at) => heard.push(at));
    harness.finish(task.id);
    expect(await harness.settle(exit)).toMatchObject({ exitCode: 3, at: heard[0] });
    expect(await harness.settle(controller.status())).toMatchObject({ exitCode: 3 });
  });

  test('prepare and start are safe to repeat, and keep the process', async () => {
    const { harness } = subject;
    const task = harness.longTask();
    const controller = await subject.run(task);
    const before = await harness.settle(controller.status());
    expect(before?.pid).toBeGreaterThan(0);
    await harness.settle(controller.prepare(never()));
    await harness.settle(controller.start(never()));
    expect(await harness.settle(controller.status())).toEqual(before);
  });

  test('start does not run a process again that has ended', async () => {
    const { harness } = subject;
    const task = harness.endingTask(4);
    const controller = await subject.run(task);
    harness.finish(task.id);
    await harness.settle(controller.wait(never()));
    await harness.settle(controller.start(never()));
    expect(await harness.settle(controller.wait(never()))).toMatchObject({ exitCode: 4 });
  });

  test('halt leaves no exit, so the next agent starts the task again', async () => {
    const { harness } = subject;
    const task = harness.longTask();
    const first = await subject.run(task);
    const before = await harness.settle(first.status());
    expect(await harness.settle(first.halt())).toBeUndefined();
    const executor = await harness.restarted();
    await expect(harness.settle(executor.processes(task.id))).rejects.toMatchObject({ kind: 'not_found' });
    const next = executor.controller(task, nothing);
    await harness.settle(next.prepare(never()));
    await harness.settle(next.start(never()));
    expect(await harness.settle(executor.processes(task.id))).not.toEqual([]);
    expect((await harness.settle(next.status()))?.pid).not.toBe(before?.pid);
  });

  test('halt returns the exit of a process that had ended by itself', async () => {
    const { harness } = subject;
    const task = harness.endingTask(4);
    const controller = await subject.run(task);
    harness.finish(task.id);
    await harness.settle(controller.wait(never()));
    expect(await harness.settle(controller.halt())).toMatchObject({ exitCode: 4 });
  });

  test('shutdown ends the process and is safe to repeat, also when there is nothing to stop', async () => {
    const { harness } = subject;
    const unknown = harness.executor.controller(harness.longTask(), nothing);
    await harness.settle(unknown.shutdown());
    const controller = await subject.run(harness.longTask());
    const exit = controller.wait(never());
    await harness.settle(controller.shutdown());
    await harness.settle(exit);
    await harness.settle(controller.shutdown());
  });
}

function endTests(subject: Subject): void {
  test('remove leaves nothing, and is safe to repeat', async () => {
    const { harness } = subject;
    const task = harness.longTask();
    const controller = await subject.run(task);
    await harness.settle(controller.shutdown());
    await harness.settle(controller.remove());
    await harness.settle(controller.remove());
    expect(await harness.settle(harness.executor.existing())).not.toContain(task.id);
    expect(await harness.settle(controller.status())).toBeUndefined();
  });

  test('discard removes a task that runs, from its id alone', async () => {
    const { harness } = subject;
    const task = harness.longTask();
    await subject.run(task);
    await harness.settle(harness.executor.discard(task.id));
    expect(await harness.settle(harness.executor.existing())).not.toContain(task.id);
  });

  test('an aborted wait leaves the process alone', async () => {
    const { harness } = subject;
    const controller = await subject.run(harness.longTask());
    const before = await harness.settle(controller.status());
    const stop = new AbortController();
    const waiting = controller.wait(stop.signal);
    stop.abort();
    await expect(harness.settle(waiting)).rejects.toBeDefined();
    expect(await harness.settle(controller.status())).toEqual(before);
  });

  test('a new agent finds the same process, and learns of an exit that happened meanwhile', async () => {
    const { harness } = subject;
    const running = harness.longTask();
    const ending = harness.endingTask(5);
    const before = await harness.settle((await subject.run(running)).status());
    const ended = await subject.run(ending);
    harness.finish(ending.id);
    await harness.settle(ended.wait(never()));
    const executor = await harness.settle(harness.restarted());
    expect(await harness.settle(executor.existing())).toEqual(expect.arrayContaining([running.id, ending.id]));
    expect(await harness.settle(executor.controller(running, nothing).status())).toEqual(before);
    expect(await harness.settle(executor.controller(ending, nothing).wait(never()))).toMatchObject({ exitCode: 5 });
  });

  test('an image that cannot be had refuses prepare with a message', async () => {
    const { harness } = subject;
    const controller = harness.executor.controller(harness.badTask(), nothing);
    await expect(harness.settle(controller.prepare(never()))).rejects.toMatchObject({
      name: 'ClusterError',
      message: expect.stringMatching(/./),
    });
  });
}

function slowStopTests(subject: Subject): void {
  const readLog = async (executor: Executor, { id }: AssignedTask) =>
    (await subject.harness.settle(collect(executor.logs(id, everything, never())))).map(({ text }) => text);

  test('a stop sends one signal, whoever asks again, and a check that fails meanwhile is no verdict', async () => {
    const { harness } = subject;
    const stubborn = harness.stubbornTask?.(2_000);
    if (stubborn === undefined) return;
    const controller = await subject.run(stubborn.task);
    const stops = [controller.shutdown(), controller.shutdown()];
    await stubborn.signalled();
    stubborn.failCheck();
    await harness.settle(Promise.all([...stops, controller.shutdown()]));
    const { exitCode, reason } = await harness.settle(controller.wait(never()));
    expect([exitCode, reason, controller.verdict?.()]).toEqual([137, undefined, undefined]);
    expect(await readLog(harness.executor, stubborn.task)).toEqual(['term\n']);
  });

  test('the next agent knows the verdict, and ends the stop unasked and without a second signal', async () => {
    const { harness } = subject;
    const stubborn = harness.stubbornTask?.(2_000);
    if (stubborn === undefined) return;
    const first = await subject.run(stubborn.task);
    const heard: unknown[] = [];
    first.watchProbes?.(() => heard.push(first.verdict?.()));
    stubborn.failCheck();
    await stubborn.signalled();
    const executor = await harness.restarted();
    const next = executor.controller(stubborn.task, nothing);
    expect(await harness.settle(next.wait(never()))).toMatchObject({ exitCode: 137, reason: 'unhealthy container' });
    expect(heard.at(-1)).toEqual({ at: next.verdict?.()?.at, probe: '(exit code 1)' });
    expect(await readLog(executor, stubborn.task)).toEqual(['term\n']);
  });

  test('discard does not wait for a grace period that has begun', async () => {
    const { harness } = subject;
    const stubborn = harness.stubbornTask?.(86_400_000);
    if (stubborn === undefined) return;
    await subject.run(stubborn.task);
    stubborn.failCheck();
    await stubborn.signalled();
    await harness.settle(harness.executor.discard(stubborn.task.id));
    expect(await harness.settle(harness.executor.existing())).not.toContain(stubborn.task.id);
  });
}

/**
 * Tests containers that were stopped before their start. Restored managers may assign a task that
 * the node has stopped since.
 */
function unstartedTests(subject: Subject): void {
  async function stopBeforeStart(task: AssignedTask): Promise<Executor> {
    const { harness } = subject;
    const controller = harness.executor.controller(task, nothing);
    await harness.settle(controller.prepare(never()));
    await harness.settle(controller.shutdown());
    return harness.restarted();
  }

  test('a container that was stopped before its start can be prepared and started again', async () => {
    const { harness } = subject;
    const task = harness.longTask();
    const executor = await stopBeforeStart(task);
    const next = executor.controller(task, nothing);
    await harness.settle(next.prepare(never()));
    await harness.settle(next.start(never()));
    expect(await harness.settle(executor.processes(task.id))).not.toEqual([]);
  });

  test('the wait for a container that was stopped before its start ends in a failure', async () => {
    const { harness } = subject;
    const task = harness.longTask();
    const waiting = (await stopBeforeStart(task)).controller(task, nothing).wait(never());
    const hasFailed = waiting.then(
      ({ exitCode }) => exitCode !== 0,
      (error: unknown) => isKind(error, 'not_found'),
    );
    expect(await harness.settle(hasFailed)).toBe(true);
  });
}

function logTests(subject: Subject): void {
  test('logs come oldest first, and cut by tail', async () => {
    const { harness } = subject;
    const task = harness.printingTask();
    const controller = await subject.run(task);
    harness.finish(task.id);
    await harness.settle(controller.wait(never()));
    const all = await harness.settle(collect(harness.executor.logs(task.id, everything, never())));
    expect(all.map((line) => line.text.trimEnd())).toEqual(['line-1', 'line-2', 'line-3']);
    const tail = await harness.settle(collect(harness.executor.logs(task.id, { ...everything, tail: 1 }, never())));
    expect(tail.map((line) => line.text.trimEnd())).toEqual(['line-3']);
    const none = await harness.settle(
      collect(harness.executor.logs(task.id, { ...everything, stdout: false }, never())),
    );
    expect(none).toEqual([]);
  });

  test('a followed log ends when the process has ended', async () => {
    const { harness } = subject;
    const task = harness.printingTask();
    await subject.run(task);
    const lines = collect(harness.executor.logs(task.id, { ...everything, follow: true }, never()));
    harness.finish(task.id);
    expect((await harness.settle(lines)).map((line) => line.text.trimEnd())).toEqual(['line-1', 'line-2', 'line-3']);
  });

  test('the node is described', async () => {
    const { harness } = subject;
    const { hostname, resources } = await harness.settle(harness.executor.describe());
    expect(hostname).not.toBe('');
    expect(resources.MemoryBytes).toBeGreaterThan(0);
  });
}

const command: Omit<ExecOptions, 'args'> = {
  env: [],
  user: '',
  directory: '',
  privileged: false,
  terminal: false,
  input: false,
  output: true,
};

async function textOf(output: AsyncIterable<Uint8Array>, onBytes?: () => void): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const bytes of output) {
    chunks.push(bytes);
    onBytes?.();
  }
  return Buffer.concat(chunks).toString();
}

function execTests(subject: Subject): void {
  const start = async (options: Partial<ExecOptions> & Pick<ExecOptions, 'args'>) => {
    const { harness } = subject;
    const task = harness.longTask();
    const controller = await subject.run(task);
    const starting = harness.executor.exec(task.id, { ...command, ...options });
    const execution = await harness.settle(starting);
    const printed = Promise.withResolvers<void>();
    const stdout = textOf(execution.stdout, printed.resolve);
    const result = Promise.all([stdout, textOf(execution.stderr), execution.exitCode]);
    return { execution, controller, result, firstOutput: printed.promise };
  };

  test('a command in a running container has its own output and exit code', async () => {
    const { execution, result } = await start({ args: ['sh', '-c', 'echo out; echo err >&2; exit 3'] });
    expect(execution.pid).toBeGreaterThan(0);
    expect(await subject.harness.settle(result)).toEqual(['out\n', 'err\n', 3]);
  });

  test('a command gets all of its input, and its end', async () => {
    const { execution, result } = await start({ args: ['cat'], input: true });
    const line = `${'x'.repeat(99)}\n`;
    const write = async () => {
      for (let count = 0; count < 20; count++) await execution.write(Buffer.from(line.repeat(500)));
      await execution.endInput();
    };
    const [[text, , code]] = await subject.harness.settle(Promise.all([result, write()]));
    expect([text.length, code]).toEqual([line.length * 10_000, 0]);
  });

  test('a command without input finds its end at once, and one without output leaves none', async () => {
    const { result } = await start({ args: ['cat'] });
    expect(await subject.harness.settle(result)).toEqual(['', '', 0]);
    const silent = await start({ args: ['sh', '-c', 'echo out; exit 4'], output: false });
    expect(await subject.harness.settle(silent.result)).toEqual(['', '', 4]);
  });

  test('a terminal merges the output', async () => {
    const { result } = await start({ args: ['sh', '-c', 'sleep 0.2; echo err >&2'], terminal: true });
    const [text, errors] = await subject.harness.settle(result);
    expect([text.trimEnd(), errors]).toEqual(['err', '']);
  });

  test.each([
    ['a command', false, 'on\n'],
    ['a command whose terminal was resized', true, expect.stringMatching(/^on\r?\n$/)],
  ])('%s ends with its container', async (_, terminal, output) => {
    const args = ['sh', '-c', 'echo on; sleep 1000'];
    const { execution, controller, result, firstOutput } = await start({ args, terminal });
    // A command that has started need not have printed yet.
    await subject.harness.settle(firstOutput);
    if (terminal) await subject.harness.settle(execution.resize({ width: 100, height: 30 }));
    await subject.harness.settle(controller.shutdown());
    expect(await subject.harness.settle(result)).toEqual([output, '', 137]);
  });

  test('a program that is not there is named, and a container that does not run has no commands', async () => {
    await expect(start({ args: ['nope'] })).rejects.toMatchObject({
      kind: 'failed_precondition',
      message: expect.stringMatching(/(exec: "nope": executable file|executable file `nope`) not found in \$PATH/),
    });
    const { harness } = subject;
    const exec = harness.executor.exec(harness.longTask().id, { ...command, args: ['true'] });
    await expect(harness.settle(exec)).rejects.toMatchObject({ kind: 'not_found' });
  });
}

function networkTests(subject: Subject): void {
  test('a task waits for its network, and has a gateway address of its own as long as it is there', async () => {
    const { harness } = subject;
    const { executor } = harness;
    const attached = harness.attachedTasks?.();
    if (attached === undefined) return; // tested without networks
    const { tasks, state, network } = attached;
    let prepared = 0;
    const controllers = tasks.map((task) => executor.controller(task, nothing));
    const preparing = controllers.map((one) => one.prepare(never()).then(() => void (prepared += 1)));
    expect(await harness.settle(network.apply(emptyNetworkState))).toEqual([]);
    expect(prepared).toBe(0);
    for (let count = 0; count < 2; count++) expect(await harness.settle(network.apply(state))).toEqual([]);
    await harness.settle(Promise.all(preparing));
    for (const one of controllers) await harness.settle(one.start(never()));
    const gateways = [];
    for (const one of controllers) gateways.push((await harness.settle(one.status()))?.gateway ?? '');
    const subnet = parseBlock(state.self?.gatewaySubnet ?? '');
    expect(gateways.map((gateway) => subnet !== undefined && contains(subnet, gateway))).toEqual([true, true]);
    expect(gateways[0]).not.toBe(gateways[1]);
    for (const one of controllers) {
      await harness.settle(one.shutdown());
      await harness.settle(one.remove());
    }
  });
}

async function collect(batches: AsyncIterable<readonly LogLine[]>): Promise<LogLine[]> {
  const all: LogLine[] = [];
  for await (const lines of batches) all.push(...lines);
  return all;
}
