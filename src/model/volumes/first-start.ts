/**
 * A database's start on a volume in which nothing has been written yet. Only then does its image
 * run the init scripts, and if that start is interrupted, no later one completes them.
 */

import { shellArgument } from '../../lib/text.ts';

/** What a node reports of a task that has made such a start. */
export interface FirstStart {
  /**
   * `over`: the task has passed its health check. `cut`: the task has ended before that, or before
   * PostgreSQL's final server started, and has left files.
   */
  readonly state: 'open' | 'over' | 'cut';
  /** Where the container has the database's mount. */
  readonly target: string;
  /**
   * The local volume that is mounted there. Absent: removing a volume would not be the way to empty
   * the folder.
   */
  readonly volume?: string;
  /** The mounts or the image have files in the folder for init scripts. */
  readonly hasScripts?: true;
  /**
   * The node has identified the task as the database's server. Absent: the mark is from 0.8.0,
   * which also took sidecars for servers.
   */
  readonly isCertain?: true;
  /**
   * With `cut`: PostgreSQL's `postmaster.opts` in the container. No node starts the server while
   * that file shows the temporary server of the init scripts.
   */
  readonly optionsFile?: string;
  /** With `cut`: the task has not started, and only repeats what an earlier one has left. */
  readonly isRepeated?: true;
}

/**
 * The cluster's record of an interrupted first start. It outlasts the tasks and the service, and
 * ends when its files are replaced.
 */
export interface InterruptedStart {
  readonly serviceName: string;
  readonly slot: number;
  /** The node that has the files. */
  readonly nodeId: string;
  /** The nodes that had the volume before it moved, and may still have an old copy. */
  readonly formerNodeIds?: readonly string[];
  /** The volume's name with any subpath, or the host's path. */
  readonly source: string;
  readonly firstStart: Omit<FirstStart, 'state'>;
  /** When its task was created, ms since the epoch. */
  readonly begunAt: number;
  /** When the leader heard of the interruption, ms since the epoch. */
  readonly cutAt: number;
  /** A user has chosen to keep the files, so they fail no deploy. */
  readonly isAccepted?: true;
}

/** The cluster keeps the newest records. */
export const interruptedStartsMax = 100;

export interface DescribedStart {
  readonly service: string;
  readonly isInStack: boolean;
  /** The hostname of the task's node. */
  readonly node: string;
  /** The hostnames of nodes with an old copy of these files, for which a new task would wait. */
  readonly formerNodes?: readonly string[];
  readonly firstStart: Omit<FirstStart, 'state'>;
}

export interface StartAdvice {
  readonly summary: string;
  /** How to begin anew, by way of `commands`. */
  readonly way: string;
  readonly commands: readonly string[];
}

/**
 * Describes what an interrupted first start has left, and how to begin anew. The commands name the
 * node, because another node may have the volume's earlier data.
 */
export function describeInterruptedStart(start: DescribedStart): StartAdvice {
  const { service, isInStack, node, formerNodes = [], firstStart } = start;
  const { volume, target, hasScripts } = firstStart;
  const place = volume === undefined ? `the folder at ${target}` : `volume "${volume}"`;
  const work = hasScripts ? 'its init scripts' : 'its initialization';
  const summary = `the first start of ${service} was interrupted, and has left files in ${place} on node ${node}: ${work} may not have finished, and will not run again`;
  const stop = `tscluster service stop ${service}`;
  // A deploy leaves a stopped service stopped, and creates one that is gone.
  const removal = isInStack ? [`tscluster service rm ${service}`] : [];
  const last = `correct the cause, and ${isInStack ? 'deploy' : 'start the service'} again`;
  if (volume === undefined) {
    const way = `to begin anew, run what follows, move the folder's files aside, ${last}`;
    return { summary, way, commands: [stop, ...removal] };
  }
  const removeCopies = [node, ...formerNodes].map((host) => `tscluster volume rm --node ${host} ${volume}`);
  return {
    summary,
    way: `to begin anew, save and remove the volume with these commands, ${last}`,
    commands: [stop, `tscluster volume export --node ${node} ${volume} > ${volume}.tar`, ...removeCopies, ...removal],
  };
}

/** Describes how to go on with the files that an interrupted first start has left. */
export function describeAcceptance({ service, firstStart }: DescribedStart): Omit<StartAdvice, 'summary'> {
  const accept = `tscluster service accept-first-start ${service}`;
  const way = 'to keep the database, and complete it by hand if need be, run';
  if (firstStart.optionsFile === undefined) return { way, commands: [accept] };
  const unblock = `tscluster service run ${service} -- rm -f ${shellArgument(firstStart.optionsFile)}`;
  return { way, commands: [unblock, accept, `tscluster service restart ${service}`] };
}
