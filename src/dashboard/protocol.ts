/** What the page and its server exchange. Both come from one package, so it has no versions. */

import type { Patch } from '../live/state.ts';
import type { ApiEvent, ApiTask } from '../model/messages/api-types.ts';
import type { ServiceExplanation, TaskExplanation } from '../model/messages/explain.ts';
import type { ClusterUsage } from '../model/messages/usage.ts';

/** The id of at most one object. Empty: the whole cluster. */
export type Selection = { readonly service?: string; readonly task?: string; readonly node?: string };

export type ActionKind = 'scale' | 'restart' | 'image' | 'rollback' | 'drain' | 'activate';

/** What an action would do. Nothing has changed yet. */
export interface Plan {
  readonly effects: readonly string[];
  readonly warnings: readonly string[];
}

export interface ServiceDetails {
  readonly explanation: ServiceExplanation;
  /** Running tasks that have the current spec. */
  readonly upToDate: number;
  /** Newest first. `since`: ms since the epoch. */
  readonly revisions: readonly { readonly number: number; readonly since: number; readonly image: string }[];
}

export interface TaskDetails {
  readonly explanation: TaskExplanation;
  readonly status: ApiTask['Status'];
}

export interface LogLine {
  /** Ms since the epoch. */
  readonly at: number;
  readonly taskId: string;
  readonly text: string;
}

/** `POST /api/NAME?PARAMS`. A failure is `{ message }`. */
export interface Calls {
  service: { params: { id: string }; result: ServiceDetails };
  task: { params: { id: string }; result: TaskDetails };
  /** What the node reports as wrong, such as a full disk. */
  problems: { params: { id: string }; result: readonly string[] };
  usage: { params: Selection; result: ClusterUsage };
  plan: { params: { kind: ActionKind; id: string; value: string }; result: Plan & { readonly id: string } };
  /** Takes the id of a plan. */
  apply: { params: { id: string }; result: null };
}

/** WebSockets at `/api/NAME?PARAMS`. Each message is a StreamMessage. */
export interface Streams {
  /** The first patch starts from the empty state. */
  state: Patch;
  logs: LogLine;
  events: ApiEvent;
}

export type StreamMessage<T> = { readonly item: T } | { readonly error: string };

/**
 * The page's text messages on the WebSocket `/api/shell`. Binary messages carry the terminal's
 * bytes, and the server's only text message is the exit code as a StreamMessage.
 */
export type ShellControl = { readonly width: number; readonly height: number } | { readonly drawnBytes: number };
