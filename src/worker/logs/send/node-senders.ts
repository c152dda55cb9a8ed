/**
 * Sends logs to the node's own log services, syslog and journald. Both usually get unix datagrams,
 * which Node.js cannot send.
 */
import { Semaphore } from '../../../lib/semaphore.ts';
import { expandTag } from '../../../model/values/log-targets.ts';
import { runUnqueued } from '../../system/run.ts';
import type { StoredLine } from '../line.ts';
import { StreamConnection } from './connection.ts';
import { hasText, inPieces, type LogSender, type SenderOptions, severityOf, type TargetOf, textOf } from './sender.ts';

/** Limits the `logger` processes, however many tasks write. */
const loggers = new Semaphore(2);
const loggerLimitMs = 5_000;
const messageBytesMax = 64 * 1024;
/**
 * The longest piece of a line. Both services would cut a longer one, journald at 48 KiB, and give
 * the rest another priority.
 */
const pieceBytes = 47 * 1024;

/**
 * Replaces line breaks and NULs. Both services read a priority at the start of each line, so a text
 * must not be able to begin another line.
 */
const oneLine = (text: string) => text.replace(/[\0\n]/g, ' ');

function prefixed(lines: readonly StoredLine[], facility: number): string {
  return inPieces(lines, pieceBytes)
    .filter(hasText)
    .map((line) => `<${facility * 8 + severityOf(line)}>${oneLine(textOf(line))}\n`)
    .join('');
}

/** Creates the sender for the node's syslog, which runs logger(1) once for each batch of lines. */
export function localSyslogSender(target: TargetOf<'syslog'>, { facts }: SenderOptions): LogSender {
  const args = [
    ...[`--socket=${target.address.host}`, '--socket-errors=on', '--prio-prefix', `--size=${messageBytesMax}`],
    `--tag=${oneLine(expandTag(target.tag, facts))}`,
    ...(target.format === '' ? [] : [target.format === 'rfc3164' ? '--rfc3164' : '--rfc5424=notq']),
  ];
  return {
    close() {},
    send: (lines, signal) =>
      loggers.run(async () => {
        signal.throwIfAborted();
        await runUnqueued('logger', args, { input: prefixed(lines, target.facility), limitMs: loggerLimitMs });
      }),
  };
}

/**
 * Creates the sender for journald. It uses the stream socket that systemd gives to its services,
 * which has no room for further fields.
 */
export function journalSender(
  target: TargetOf<'journald'>,
  { facts, outbound }: SenderOptions,
  path = '/run/systemd/journal/stdout',
): LogSender {
  // Identifier, unit, default priority, "lines have a priority", and three kinds of forwarding.
  const header = `${[oneLine(expandTag(target.tag, facts)).slice(0, 200), '', 6, 1, 0, 0, 0].join('\n')}\n`;
  const connection = new StreamConnection({ to: { transport: 'unix', host: path, port: 0 }, outbound, header });
  return {
    close: () => connection.close(),
    send: (lines, signal) => connection.write(Buffer.from(prefixed(lines, 0)), signal),
  };
}
