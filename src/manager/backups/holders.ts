/** Asks the nodes whether they have a volume, since their reports in the store lag behind. */

import type { Node } from '../../model/objects.ts';
import type { BackupContext } from './context.ts';

export interface Holders {
  /** The nodes that have the volume, an old or partial copy of a move, or its arriving import. */
  readonly holding: readonly Node[];
  /** The nodes that have not answered. */
  readonly silent: readonly Node[];
}

export async function askForHolders({ store, ask, progress }: BackupContext, name: string): Promise<Holders> {
  progress.begin(`asking the nodes for ${name}`);
  const nodes = [...store.view.list('node')];
  const replies = await Promise.all(nodes.map(({ id }) => ask(id, { kind: 'listVolumes', withSizes: false, name })));
  return {
    holding: nodes.filter((_, at) => replies[at]?.volumes?.some((one) => one.name === name)),
    silent: nodes.filter((_, at) => replies[at]?.volumes === undefined),
  };
}
