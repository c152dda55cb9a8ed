import { expect, test } from 'vitest';
import { channels } from '../../lib/byte-stream.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { ExecRequest, NodeStream } from '../../model/messages/node-stream.ts';
import { Exec } from './exec.ts';

test.each([
  ['failed_precondition', 126, channels.output, true],
  ['unavailable', 255, channels.errors, false],
] as const)('a stream that ends as %s before the start is known gives code %i', async (kind, code, channel, isOver) => {
  const next = () => Promise.reject(new ClusterError(kind, 'why'));
  const chunks = () => ({ [Symbol.asyncIterator]: () => ({ next }) });
  const stream = { onMessage() {}, send() {}, close() {}, chunks } as unknown as NodeStream;
  const exec = new Exec('id', {} as ExecRequest, stream, [1, 2]);
  const written: unknown[] = [];
  await exec.run({ write: async (to) => void written.push(to), gone: new AbortController().signal }, undefined);
  expect([exec.exitCode, written, await exec.ended]).toEqual([code, [channel], isOver]);
});
