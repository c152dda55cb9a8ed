/**
 * A database's start on a volume in which nothing has been written yet. Only then does its image
 * run the init scripts, and if that start is cut short, no later one completes them.
 */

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
   * The node has identified the task as the database's server. Absent: the mark is from 0.8.0, which
   * also took sidecars for servers.
   */
  readonly isCertain?: true;
}

export interface CutStart {
  readonly service: string;
  readonly isInStack: boolean;
  /** The hostname of the task's node. */
  readonly node: string;
  readonly firstStart: Omit<FirstStart, 'state'>;
}

export interface CutStartWords {
  readonly summary: string;
  /** How to begin anew, by way of `commands`. */
  readonly way: string;
  readonly commands: readonly string[];
}

/**
 * Describes what an interrupted first start has left, and how to begin anew. The commands name the
 * node, because another node may have the volume's earlier data.
 */
export function describeCutStart({ service, isInStack, node, firstStart }: CutStart): CutStartWords {
  const { volume, target, hasScripts } = firstStart;
  const place = volume === undefined ? `the folder at ${target}` : `volume "${volume}"`;
  const work = hasScripts ? 'its init scripts' : 'its initialization';
  const summary = `the first start of ${service} was cut short, and has left files in ${place} on node ${node}: ${work} may not have finished, and will not run again`;
  const stop = `tscluster service stop ${service}`;
  // A deploy leaves a stopped service stopped, and creates one that is gone.
  const removal = isInStack ? [`tscluster service rm ${service}`] : [];
  const last = `correct the cause, and ${isInStack ? 'deploy' : 'start the service'} again`;
  if (volume === undefined) {
    const way = `to begin anew, run what follows, move the folder's files aside, ${last}`;
    return { summary, way, commands: [stop, ...removal] };
  }
  const onNode = `--node ${node} ${volume}`;
  return {
    summary,
    way: `to begin anew, save and remove the volume with these commands, ${last}`,
    commands: [stop, `tscluster volume export ${onNode} > ${volume}.tar`, `tscluster volume rm ${onNode}`, ...removal],
  };
}
