import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { TaskState } from '../model/task-state.ts';
import { assignedTask } from '../worker/testing/tasks.ts';
import { runProgram } from './program.ts';

/**
 * What a command line does: its lines, its exit code, and after how long; the code is undefined
 * when it continues.
 */
async function play(args: readonly string[], over = {}) {
  const clock = new VirtualClock();
  const ended = new AbortController();
  const lines: string[] = [];
  let code: number | undefined;
  const process = {
    ended: ended.signal,
    write: (text: string) => void lines.push(text.trimEnd()),
    exit: (exitCode: number) => {
      code ??= exitCode;
      ended.abort();
    },
  };
  const began = clock.monotonic();
  const task = assignedTask('t', { spec: { ContainerSpec: { Image: 'busybox', Args: args } }, ...over });
  await clock.settle(runProgram(task, process, clock));
  return { lines, code, ms: clock.monotonic() - began };
}

test.each([
  [['false'], [], 1, 0],
  [['true'], [], 0, 0],
  [['sleep', '5'], [], 0, 5_000],
  [['sh', '-c', 'exit 3'], [], 3, 0],
  [['/bin/sh', '-c', "echo 'on it'; sleep 0.5m && exit 2; echo never"], ['on it'], 2, 30_000],
  [['sh', '-c', 'echo one two\necho'], ['one two', ''], 0, 0],
])('%j is played', async (args, lines, code, ms) => {
  const played = await play(args);
  expect(played).toMatchObject({ lines, code });
  expect(Math.round(played.ms)).toBe(ms);
});

test.each([
  [[]],
  [['nginx', '-g', 'daemon off;']],
  [['sh', '-c', 'echo "$HOME"; exit 1']],
  [['sh', '-c', 'while :; do echo tick; sleep 5; done']],
])('%j goes on: it is not known here', async (args) => {
  expect(await play(args)).toMatchObject({
    lines: ['This is the embedded runtime: nothing of busybox runs here'],
    code: undefined,
  });
});

test("a job's program ends well after a moment", async () => {
  expect(await play(['backup'], { desired: TaskState.complete })).toMatchObject({ code: 0, ms: 1_000 });
});
