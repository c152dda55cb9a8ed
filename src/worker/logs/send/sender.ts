/** What the senders of all log drivers share. */
import type { Random } from '../../../lib/random.ts';
import type { LogFacts, LogTarget } from '../../../model/values/log-targets.ts';
import type { Outbound } from '../../outbound/outbound.ts';
import { cutLines, type StoredLine } from '../line.ts';

export interface LogSender {
  /**
   * Sends lines, and resolves when the server has them, as far as its protocol confirms that.
   * Errors: `invalid` if it will never accept them.
   */
  send(lines: readonly StoredLine[], signal: AbortSignal): Promise<void>;
  close(): void;
}

export interface SenderOptions {
  readonly facts: LogFacts;
  /** The container's variables, `K=V`. */
  readonly variables: readonly string[];
  readonly outbound: Outbound;
  readonly random: Random;
}

export type TargetOf<D extends LogTarget['driver']> = Extract<LogTarget, { driver: D }>;

/**
 * Cuts long lines into pieces, for transports that would drop or refuse a line of more than
 * `bytesMax`.
 */
export function inPieces(lines: readonly StoredLine[], bytesMax: number): readonly StoredLine[] {
  return lines.flatMap((line) =>
    cutLines(Buffer.from(line.log), true, bytesMax).map((piece) => ({ ...line, log: piece.toString() })),
  );
}

/** Returns a line's text without its newline. */
export const textOf = ({ log }: StoredLine) => log.replace(/\r?\n$/, '');
/**
 * Returns a line's syslog severity as Docker does: error for stderr, and information for stdout.
 */
export const severityOf = ({ stream }: StoredLine) => (stream === 'stderr' ? 3 : 6);
/** Whether a line has any text. Syslog and GELF servers have no use for empty lines. */
export const hasText = (line: StoredLine) => textOf(line) !== '';
