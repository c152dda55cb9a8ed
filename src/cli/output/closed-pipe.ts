/** What a command does when its output cannot be written, as in `tscluster … | head -1`. Pure. */
import { exitCodes } from '../failure.ts';

/**
 * What a command's output is to its user.
 * - `report`: the output tells of a change, a wait or a verdict, which matters more than the text.
 * - `list`: stdout is all that the user wants, and the reader decides how much of it to read.
 * - `log`: like a list, but on both streams.
 * - `program`: the output of a program in a container, whose exit code the command passes on.
 * - `data`: stdout is an archive, of which a part is worth nothing.
 */
export type OutputKind = 'report' | 'list' | 'log' | 'program' | 'data';

export type StreamName = 'stdout' | 'stderr';

/** The commands of each kind. A `report` turns to `data` when it writes an archive to stdout. */
export const commandsByOutput: Readonly<Record<Exclude<OutputKind, 'data'>, readonly string[]>> = {
  report: [
    ...['backup', 'ca', 'cp', 'doctor', 'init', 'install', 'join', 'join-token', 'leave', 'rebalance', 'recover'],
    ...['restore', 'unlock', 'unlock-key', 'update', 'notify test'],
    ...nameVerbs('access', 'create rm update'),
    ...nameVerbs('backups', 'check resume rm run'),
    ...nameVerbs('config', 'create rm update'),
    ...nameVerbs('image', 'load prune rm save'),
    ...nameVerbs('network', 'create prune rm'),
    ...nameVerbs('node', 'demote promote readmit rm update'),
    ...nameVerbs('secret', 'create rm update'),
    ...nameVerbs('service', 'accept-first-start create restart rm rollback scale start stop update'),
    ...nameVerbs('stack', 'deploy diff restart rm rollback start stop'),
    ...nameVerbs('task', 'move'),
    ...nameVerbs('volume', 'create export import move prune restore rm'),
  ],
  list: [
    ...['completion', 'daemon', 'dashboard', 'dev', 'events', 'info', 'inspect', 'port', 'port-forward', 'ps'],
    ...['stats', 'top', 'version', 'access ls', 'backups ls', 'image ls', 'task explain'],
    ...['config', 'network', 'node', 'secret', 'volume'].flatMap((noun) => nameVerbs(noun, 'inspect ls')),
    ...nameVerbs('node', 'ps'),
    ...nameVerbs('route', 'ca logs ls'),
    ...nameVerbs('service', 'explain history inspect ls ps'),
    ...nameVerbs('stack', 'config history ls ps services'),
  ],
  log: ['attach', 'logs', 'service logs', 'stack logs'],
  program: ['exec', 'service run'],
};

function nameVerbs(noun: string, verbs: string): readonly string[] {
  return verbs.split(' ').map((verb) => `${noun} ${verb}`);
}

/** Finds the kind of a command, such as `stack deploy`. */
export function findOutputKind(command: string): OutputKind {
  return (['list', 'log', 'program'] as const).find((kind) => commandsByOutput[kind].includes(command)) ?? 'report';
}

/**
 * What a command does after a failed write. With `drop` it goes on without the stream. With
 * `fail-later` it goes on too, but fails at its end.
 */
type Reaction = 'drop' | 'fail-later' | { readonly exitsWith: number };

/** Decides what follows a failed write. `isClosed` is false for other faults, as a full disk. */
export function chooseReaction(kind: OutputKind, stream: StreamName, isClosed: boolean): Reaction {
  if (stream === 'stderr' && kind !== 'log' && kind !== 'program') return 'drop';
  if (kind === 'report') return isClosed ? 'drop' : 'fail-later';
  if (!isClosed || kind === 'data') return { exitsWith: exitCodes.failure };
  return { exitsWith: kind === 'program' ? exitCodes.closedPipe : exitCodes.success };
}
