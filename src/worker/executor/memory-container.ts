/** One container in memory: the state of its process, and its log. */
import { setMaxListeners } from 'node:events';
import { Signal } from '../../lib/signal.ts';
import type { AssignedTask, LogLine, LogQuery } from '../../model/messages/assignment.ts';
import type { Foreground } from './foreground.ts';
import type { Exit, Verdict } from './port.ts';

/** A log retains between this many lines and twice as many. */
const linesRetained = 5_000;

export class MemoryContainer {
  readonly id: string;
  readonly task: AssignedTask;
  /** `lost`: ended with the host, without an exit. */
  state: 'created' | 'running' | 'exited' | 'lost' = 'created';
  pid = 0;
  exit: Exit | undefined;
  verdict: Verdict | undefined;
  /** The program's handler of the stop signal. */
  trap: (() => void) | undefined;
  /** Set from the stop signal on. It resolves when the process has ended. */
  stopping: Promise<void> | undefined;
  /** The container stops for a shutdown of the host, and so leaves no exit. */
  isHalted = false;
  /** Set for a one-off task. */
  foreground: Foreground | undefined;
  /** Fires when the state or the log has changed. */
  readonly changed = new Signal();
  #ended = newEnd();
  readonly #lines: LogLine[] = [];
  /** The number of lines dropped from the front. */
  #forgotten = 0;

  constructor(id: string, task: AssignedTask) {
    this.id = id;
    this.task = task;
  }

  /** Marks the process as running, and returns a signal that aborts when it has ended. */
  start(pid: number): AbortSignal {
    this.state = 'running';
    this.pid = pid;
    this.#ended = newEnd();
    this.changed.notify();
    return this.ended;
  }

  /** Aborts when the process has ended. */
  get ended(): AbortSignal {
    return this.#ended.signal;
  }

  /** Ends the process. Without `exit`, the process is lost with its host. */
  end(exit?: Exit): void {
    this.state = exit === undefined ? 'lost' : 'exited';
    this.exit = exit;
    this.pid = 0;
    this.trap = undefined;
    this.stopping = undefined;
    this.isHalted = false;
    if (exit === undefined) this.verdict = undefined;
    this.#ended.abort();
    this.changed.notify();
  }

  write(line: LogLine): void {
    this.#lines.push(line);
    if (this.#lines.length >= 2 * linesRetained) {
      this.#lines.splice(0, linesRetained);
      this.#forgotten += linesRetained;
    }
    this.changed.notify();
  }

  async *logs(query: LogQuery, signal: AbortSignal): AsyncIterable<readonly LogLine[]> {
    const wanted = ({ stream, time }: LogLine) => {
      const at = Date.parse(time);
      return query[stream] && at >= query.since && (query.until === 0 || at < query.until);
    };
    const first = this.#lines.filter(wanted);
    let at = this.#forgotten + this.#lines.length;
    yield query.tail >= 0 ? first.slice(first.length - Math.min(query.tail, first.length)) : first;
    while (query.follow && !signal.aborted) {
      const more = this.#lines.slice(Math.max(0, at - this.#forgotten));
      at = this.#forgotten + this.#lines.length;
      yield more.filter(wanted);
      if (more.length > 0) continue;
      if (this.state !== 'running' && this.state !== 'created') return;
      await this.changed.next(signal);
    }
  }
}

/**
 * Creates the controller of a process's end. It has no listener limit, because every exec process
 * subscribes.
 */
function newEnd(): AbortController {
  const ended = new AbortController();
  setMaxListeners(0, ended.signal);
  return ended;
}
