/**
 * What the page and its server exchange. Both come from one package, so the protocol has no
 * versions.
 */

import type { ApiEvent, ApiTask } from '../model/messages/api-types.ts';
import type { BackupRun } from '../model/messages/backups.ts';
import type { ServiceExplanation, TaskExplanation } from '../model/messages/explain.ts';
import type { ApiLoggedRequest, ApiRoute } from '../model/messages/routes.ts';
import type { ApiDeploy } from '../model/messages/stack-history.ts';
import type { ClusterUsage } from '../model/messages/usage.ts';
import type { Problem } from '../model/problem.ts';
import type { FieldChange } from '../model/services/spec-diff.ts';
import type { Level, Status } from '../presentation/health.ts';
import type { Patch } from '../presentation/state.ts';

/** The id of at most one object. An empty selection means the whole cluster. */
export type Selection = { readonly service?: string; readonly task?: string; readonly node?: string };

export type ActionKind =
  | 'scale'
  | 'restart'
  | 'image'
  | 'rollback'
  | 'revision'
  | 'run'
  | 'stop'
  | 'start'
  | 'stop-stack'
  | 'start-stack'
  | 'drain'
  | 'activate'
  | 'rebalance'
  | 'move';

export const listKinds = ['routes', 'volumes', 'images', 'networks', 'secrets', 'configs'] as const;
export type ListKind = (typeof listKinds)[number];

/**
 * A cell of a table. Filters read `text`. Rows sort by `order`, `at` or `level`, then by `text`.
 */
export interface Cell {
  readonly text: string;
  readonly order?: number;
  /** A time, which is shown as an age. */
  readonly at?: number;
  readonly level?: Level;
  /** Services that the cell shows as links. */
  readonly services?: readonly { readonly id: string; readonly name: string }[];
}

export interface Listing {
  readonly rows: readonly {
    readonly id: string;
    readonly name: string;
    /** The row's cells, by their column's heading. */
    readonly cells: Readonly<Record<string, Cell | string>>;
    readonly canMove?: boolean;
    /** The volume's files are out of reach, and it has a backup. */
    readonly canRestore?: boolean;
  }[];
  readonly notes: readonly Status[];
}

export interface About {
  /** The manager that answers, and the id of its cluster. */
  readonly manager: string;
  readonly clusterId: string;
  /** False with read-only access. */
  readonly canChange: boolean;
  readonly routes: readonly ApiRoute[];
  /**
   * The settings of scheduled backups, or undefined if none are set up. `secret` is the secret's
   * name.
   */
  readonly backups: { readonly secret: string; readonly schedule: string; readonly keep: string } | undefined;
}

/** What an action would do. Nothing has changed yet. */
export interface Plan {
  readonly effects: readonly string[];
  /** There is nothing to confirm. */
  readonly isEmpty?: boolean;
  readonly warnings: readonly string[];
}

export interface ServiceDetails {
  readonly explanation: ServiceExplanation;
  /** The number of running tasks that have the current spec. */
  readonly upToDate: number;
  /** The ids of all tasks that have the current spec, including those that have ended. */
  readonly currentTaskIds: readonly string[];
  readonly definition: readonly FieldChange[];
  /** The button "Roll back" would do something. */
  readonly canRollBack: boolean;
  /** Newest first. `since`: ms since the epoch. */
  readonly revisions: readonly {
    readonly number: number;
    readonly since: number;
    readonly commit: string;
    readonly by: string;
    readonly outcome: string;
    readonly changes: readonly string[];
  }[];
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

/** Whether an answer has the values of variables, commands, labels, health checks and headers. */
export type Values = 'hidden' | 'shown';

/** `POST /api/NAME?PARAMS`. A failure is `{ message }`. */
export interface Calls {
  /** The times are in seconds since the epoch. `text` is what each line must contain. */
  pastLogs: {
    params: Selection & Record<'since' | 'until' | 'text', string>;
    result: { readonly lines: readonly LogLine[]; readonly warnings: readonly string[] };
  };
  about: { params: Record<string, never>; result: About };
  /**
   * Runs `doctor`, or repeats a recent report. `not` is the time of a report that must not be
   * repeated.
   */
  doctor: { params: { not: string }; result: { readonly at: number; readonly problems: readonly Problem[] } };
  list: { params: { kind: ListKind }; result: Listing };
  /**
   * The backup runs, newest first. They are not among the lists, so that a search does not open the
   * repository.
   */
  backups: {
    params: Record<string, never>;
    /** `ofOthers` tells of the backups that other clusters have in the repository. */
    result: { readonly runs: readonly BackupRun[]; readonly ofOthers: string | undefined };
  };
  /** The latest requests of all routes, newest first. */
  requests: {
    params: { readonly status: string };
    result: { readonly requests: readonly ApiLoggedRequest[]; readonly warnings: readonly string[] };
  };
  /** The names of the rows of all lists. */
  names: { params: Record<string, never>; result: readonly { readonly kind: ListKind; readonly name: string }[] };
  /** The moves of tasks or volumes that are under way, and a rebalancing that has stopped. */
  moves: { params: { of: 'tasks' | 'volumes' }; result: readonly Status[] };
  service: { params: { id: string; values: Values }; result: ServiceDetails };
  /** The history of a stack, newest first. */
  deploys: { params: { stack: string }; result: readonly ApiDeploy[] };
  task: { params: { id: string }; result: TaskDetails };
  /** What the node reports as wrong, such as a full disk. */
  problems: { params: { id: string }; result: readonly string[] };
  usage: { params: Selection; result: ClusterUsage };
  plan: {
    params: { kind: ActionKind; id: string; value: string; values: Values };
    result: Plan & { readonly id: string };
  };
  /** Applies the plan with this id. */
  apply: { params: { id: string }; result: null };
}

/** WebSockets at `/api/NAME?PARAMS`. Each message is a StreamMessage. */
export interface Streams {
  /** The first patch starts from the empty state. */
  state: Patch;
  logs: LogLine;
  events: ApiEvent;
  /**
   * One item: the events up to `until` that mention `text`, oldest first. It is a stream so that
   * the next typed letter can end the search.
   */
  foundEvents: readonly ApiEvent[];
}

export type StreamMessage<T> = { readonly item: T } | { readonly error: string };

/**
 * The page's text messages on the WebSocket `/api/shell`. Binary messages carry the terminal's
 * bytes, and the server's only text message is the exit code as a StreamMessage.
 */
export type ShellControl = { readonly width: number; readonly height: number } | { readonly drawnBytes: number };
