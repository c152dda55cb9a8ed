/** Says in a few words what an event means. Pure. */

import { listed } from '../lib/listed.ts';
import { capitalize } from '../lib/text.ts';
import type { ApiEvent } from '../model/messages/api-types.ts';
import { hideArgumentsInLine } from '../model/values/arguments.ts';
import { type Level, type Status } from './health.ts';
import { shortenDigest } from './images.ts';

type Attributes = Readonly<Record<string, string>>;

const levels: Readonly<Record<string, Level>> = {
  running: 'ok',
  completed: 'ok',
  succeeded: 'ok',
  missed: 'warning',
  skipped: 'warning',
  paused: 'warning',
  rollback_started: 'warning',
  rollback_paused: 'warning',
  failed: 'critical',
  rejected: 'critical',
  down: 'critical',
};

const bookkeepers = ['allocator', 'orchestrator', 'scheduler', 'leader'];

export function describeEvent(event: ApiEvent): Status {
  const { Type, Action = '', Actor: { Attributes = {} } = {} } = event;
  const state = Attributes['state.new'] ?? Attributes['updatestate.new'] ?? Attributes['run'] ?? Attributes['backup'];
  const level = levels[state ?? ''] ?? 'idle';
  if (Type === 'certificate' && Action !== 'remove') {
    const { message = '', err, expiring } = Attributes;
    return { level: (err ?? expiring) === undefined ? 'ok' : 'warning', text: err ?? capitalize(message) };
  }
  if (Action !== 'update') return { level, text: actionText(Action, Attributes) };
  return { level, text: capitalize(changesIn(event).join(', ') || 'updated') };
}

function changesIn({ Type, Actor: { Attributes = {} } = {} }: ApiEvent): readonly unknown[] {
  if (Type === 'certificate') return [Attributes['err'] ?? Attributes['message']];
  return (Type === 'task' ? taskChanges(Attributes) : changes(Attributes)).filter(Boolean);
}

/** Returns the name of the event's object, without a task's id. */
export function nameSubject({ Type, Actor }: ApiEvent): string {
  // Docker names every cluster "default".
  return Type === 'cluster' ? '' : (Actor?.Attributes?.['name'] ?? '').replace(/\.\w{25}$/, '');
}

/** Whether the event's row in a list contains the text, in any case. */
export function mentions(event: ApiEvent, text: string): boolean {
  const cells = [nameSubject(event), event.Actor?.Attributes?.['by'], describeEvent(event).text, event.Type];
  return cells.some((cell) => cell?.toLowerCase().includes(text.trim().toLowerCase()));
}

/**
 * Whether the event only tells that the managers have written something into an object, without
 * naming what.
 */
export function isBookkeeping(event: ApiEvent): boolean {
  const { by = '', bookkeeping } = event.Actor?.Attributes ?? {};
  if (bookkeeping !== undefined) return true;
  return bookkeepers.includes(by) && event.Action === 'update' && changesIn(event).length === 0;
}

/** Hides the arguments in the event of an `exec`. Other events stay as they are. */
export function hideExecArguments(event: ApiEvent): ApiEvent {
  const [, verb, line] = /^(exec_start: )(.*)/s.exec(event.Action ?? '') ?? [];
  if (line === undefined) return event;
  const Action = `${verb}${hideArgumentsInLine(line)}`;
  // Docker's older field `status` repeats the action.
  return { ...event, Action, ...('status' in event && { status: Action }) };
}

function actionText(action: string, { exitCode, path, port }: Attributes): string {
  const texts: Attributes = {
    create: 'Created',
    remove: 'Removed',
    start: 'Started',
    die: exitCode === undefined ? 'Stopped' : `Exited with code ${exitCode}`,
    exec_start: 'Ran a command',
    exec_die: exitCode === undefined ? 'Command ended' : `Command exited with code ${exitCode}`,
    'archive-path': `Copied ${path} out`,
    'extract-to-dir': `Copied files to ${path}`,
    forward: `Forwarded port ${port}`,
    gap: 'This manager missed some events',
  };
  return texts[action] ?? capitalize(action.replace(/^exec_start:/, 'ran'));
}

function taskChanges({ 'state.new': state, 'desired.new': desired, err }: Attributes) {
  const asked = desired === 'shutdown' || desired === 'remove' ? 'asked to stop' : 'asked to start';
  return [state, desired && asked, (state !== undefined || desired === undefined) && err];
}

function changes(attributes: Attributes) {
  const value = (key: string) => shortenDigest(attributes[key] ?? 'none');
  const { rebalanced, message = rebalanced && `rebalancing: ${rebalanced} moved` } = attributes;
  const changed = ['image', 'replicas', 'state', 'availability', 'role', 'labels'].filter(
    (key) => `${key}.new` in attributes,
  );
  const settings = attributes['changed']?.split(',') ?? [];
  const others = settings.filter((name) => name !== 'restart');
  return [
    ...changed.map((key) => `${key} ${value(`${key}.old`)} → ${value(`${key}.new`)}`),
    others.length > 0 && `changed ${listed(others)}`,
    settings.includes('restart') && 'restarted',
    message,
  ];
}
