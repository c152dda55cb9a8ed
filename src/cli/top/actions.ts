/**
 * Logs, shell and explanation. They are the CLI's own commands, on the terminal's normal screen,
 * where scrolling and copying work. `top` keeps the terminal raw, and passes the keys on.
 */
import { printable, printableText, withoutColours } from '../../lib/text.ts';
import { containerId } from '../../tasks/container-id.ts';
import { execute } from '../container/exec.ts';
import type { Context, Output } from '../context.ts';
import { CliError } from '../failure.ts';
import { serviceText, taskText } from '../output/explain.ts';
import { getWidth } from '../output/screen.ts';
import { showLogs } from '../service/logs/logs.ts';
import type { Row } from './table.ts';
import { keysOf } from './view.ts';

/** What a key does with `row`, which is a service or a task. The caller ends `input` afterwards. */
export type Action = (ctx: Context, row: Row, input: AsyncIterable<Uint8Array>) => Promise<void>;

export const actions: Readonly<Record<string, Action>> = { l: logs, x: shell, e: explain };

const ctrlBracket = 0x1d;
const bestShell = ['sh', '-c', 'command -v bash >/dev/null && exec bash; exec sh'];

async function logs(ctx: Context, row: Row, input: AsyncIterable<Uint8Array>): Promise<void> {
  const stdout = begin(ctx, `Logs of ${row.name}. q goes back.`);
  const left = untilLeft(input);
  const onInterrupt = (handle: () => void) => {
    void left.then(handle);
    return () => {};
  };
  const options = { follow: true, tail: '100', raw: row.kind === 'task', resolve: true, taskIds: false, trunc: true };
  await showLogs({ ...ctx, stdout, stderr: stdout, onInterrupt }, row.id, options);
  await left;
}

async function explain(ctx: Context, row: Row, input: AsyncIterable<Uint8Array>): Promise<void> {
  const stdout = begin(ctx, `Explanation of ${row.name}. q goes back.`);
  const [client, now] = [await ctx.client(), ctx.clock.now()];
  const text =
    row.kind === 'task'
      ? taskText(await client.tasks.explain(row.id), now, getWidth(ctx.stdout))
      : serviceText(await client.services.explain(row.id), now, getWidth(ctx.stdout));
  stdout.write(text);
  await untilLeft(input);
}

async function shell(ctx: Context, row: Row, input: AsyncIterable<Uint8Array>): Promise<void> {
  begin(ctx, `Shell in ${row.name}. exit or Ctrl-] goes back.`);
  const terminal = { ...ctx.terminal, read: () => input, setRaw: () => () => {} };
  const fail = (code: number) => {
    if (code === 126) throw new CliError(`The shell ended with code ${code}: ${row.name} may have no sh.`);
  };
  const options = { interactive: true, tty: true, detachKeys: [ctrlBracket] } as const;
  await execute(
    { ...ctx, terminal, fail },
    { container: row.kind === 'task' ? containerId(row.id) : row.name, args: bestShell, options },
  );
}

/**
 * Writes a title, and returns an output for the lines below it. That output escapes the lines, and
 * adds the carriage return that a raw terminal needs with each.
 */
function begin({ stdout }: Context, title: string): Output {
  stdout.write(`\r\n── ${printable(title)}\r\n`);
  const decoder = new TextDecoder();
  return {
    write(chunk) {
      const text = typeof chunk === 'string' ? chunk : decoder.decode(chunk, { stream: true });
      return stdout.write(printableText(withoutColours(text)).replaceAll('\n', '\r\n'));
    },
  };
}

async function untilLeft(input: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const bytes of input)
    if (keysOf(Buffer.from(bytes).toString()).some((key) => ['q', 'escape', 'ctrl-c'].includes(key))) return;
}
