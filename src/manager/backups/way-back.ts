/** What a restore says of the files that it has replaced. Pure. */

import type { Node, Service, Task } from '../../model/objects.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf, nodeReference } from '../../tasks/name.ts';
import { getCopy, listConsumers } from '../../volumes/claims.ts';

interface Replacement {
  readonly volume: string;
  /** The node that has the restored files. */
  readonly target: Node;
  /** The node whose files were in use, if any were. */
  readonly home: Node | undefined;
  /** The name of the old copy that has the target's earlier files. Undefined: it had none. */
  readonly oldCopy: string | undefined;
  /** The tasks that the restore has stopped. */
  readonly stopped: readonly Task[];
}

/** Returns lines that say where the earlier files are, and which commands bring them back. */
export function describeWayBack(view: ClusterView, replacement: Replacement): readonly string[] {
  const { volume, target, home, oldCopy } = replacement;
  const onTarget =
    oldCopy === undefined
      ? []
      : [`the files that it had on node ${hostnameOf(target)} stay as an old copy: ${oldCopy}`];
  if (home !== undefined && home.id !== target.id) {
    const removal = `tscluster volume rm --node ${nodeReference(view, home)} ${volume}`;
    const onHome = `its earlier files stay on node ${hostnameOf(home)}, until "${removal}"`;
    return [...onTarget, onHome, ...offerReturn(view, replacement, home, volume)];
  }
  return oldCopy === undefined ? onTarget : [...onTarget, ...offerReturn(view, replacement, target, oldCopy)];
}

/**
 * Lists the commands that import the copy `name` from the node `source`. The commands stop the
 * volume's services first, because no task may use a volume during an import.
 */
function offerReturn(view: ClusterView, replacement: Replacement, source: Node, name: string): readonly string[] {
  const { volume, target, stopped } = replacement;
  const consumers = listConsumers(view, getCopy(view, view.get('node', target.id) ?? target, volume));
  const services = [...new Set([...stopped, ...consumers.map(({ task }) => task)].map(({ serviceId }) => serviceId))]
    .flatMap((id) => view.get('service', id) ?? [])
    .filter(({ spec }) => !isJobSpec(spec));
  const running = services.filter((service) => service.stopped !== true);
  const commands = [
    ...formatCommand('stop', services),
    `volume export --node ${nodeReference(view, source)} ${name} | tscluster volume import --replace --node ${nodeReference(view, target)} ${volume}`,
    ...formatCommand('start', running),
  ];
  return ['to return to those files:', ...commands.map((command) => `    tscluster ${command}`)];
}

/**
 * Returns one command for all services, because a service may be unable to start without the
 * others.
 */
function formatCommand(verb: 'stop' | 'start', services: readonly Service[]): readonly string[] {
  const names = services.map(({ spec }) => spec.Name).sort();
  return names.length === 0 ? [] : [`service ${verb} ${names.join(' ')}`];
}
