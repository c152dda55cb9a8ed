import { type Client, lineFrames } from '../client/index.ts';
import { type Clock, sleep } from '../lib/clock.ts';
import { Signal } from '../lib/signal.ts';
import { printable, withoutColours } from '../lib/text.ts';
import type { LogLine, Selection } from './protocol.ts';

const lineCharsMax = 16 * 1024;
/** The page shows no more than these. */
const linesMax = 1_000;
const lineMs = 2;

/** The last lines of each task of the selection, and then the new ones. */
export async function* followLogs(
  client: Client,
  { service, task = '' }: Selection,
  signal: AbortSignal,
): AsyncGenerator<LogLine> {
  const [kind, id, tail] =
    service === undefined ? (['tasks', task, '500'] as const) : (['services', service, '50'] as const);
  const spec =
    service === undefined
      ? (await client.tasks.inspect(id)).Spec
      : (await client.services.inspect(id)).Spec.TaskTemplate;
  const call = [kind, id, { follow: true, timestamps: true, details: true, tail }, signal] as const;
  const frames = spec.ContainerSpec.TTY === true ? lineFrames(client.rawLogs(...call)) : client.logs(...call);
  let head = { at: 0, taskId: task };
  for await (const { payload } of frames) {
    const line = payload.toString();
    // An error at the end of a terminal's stream has no prefix.
    const [prefix = '', time, taskId = ''] = /^(\S+) \S*swarm\.task\.id=(\w+)\S* /.exec(line) ?? [];
    if (time !== undefined) head = { at: Date.parse(time), taskId };
    const rest = line.slice(prefix.length);
    const text = withoutColours(rest.length > lineCharsMax ? `${rest.slice(0, lineCharsMax)}…` : rest).trimEnd();
    yield { ...head, text: text.split('\t').map(printable).join('\t') };
  }
}

/**
 * Passes on at most 500 lines a second, and skips those that the page would drop at once. A browser
 * accepts messages faster than it draws them, so it would fall further and further behind.
 */
export async function* newestLines(lines: AsyncIterable<LogLine>, clock: Clock): AsyncGenerator<LogLine> {
  const waiting: LogLine[] = [];
  const changed = new Signal();
  const take = () =>
    waiting
      .splice(0)
      .sort((a, b) => a.at - b.at)
      .slice(-linesMax);
  const read = async () => {
    for await (const line of lines) {
      if (waiting.push(line) > 2 * linesMax) waiting.push(...take());
      changed.notify();
    }
  };
  const ended = new AbortController();
  const reading = read().finally(() => ended.abort());
  reading.catch(() => {}); // thrown below, after the last lines
  while (!ended.signal.aborted || waiting.length > 0) {
    if (waiting.length === 0) await changed.next(ended.signal);
    const batch = take();
    yield* batch;
    await sleep(clock, batch.length * lineMs);
  }
  await reading;
}
