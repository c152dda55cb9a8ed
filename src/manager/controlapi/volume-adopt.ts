/** Makes the files that an import has put on a node the ones that tasks use. */

import { ClusterError } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Folder } from '../../tasks/claims.ts';
import {
  folderOn,
  foldersOf,
  hasFiles,
  hasSlot,
  isOutOfReach,
  ownersOf,
  ranked,
  replacementOf,
  stampOf,
} from '../../tasks/claims.ts';
import { refuseMoving } from '../../tasks/moves.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { forgetLost, transferClaim } from '../store/claims.ts';
import type { Handler } from './context.ts';
export const adoptVolume: Handler<'volume.adopt'> = ({ store }, { name, node: reference, dryRun }) =>
  store.transact((tx) => {
    refuseMoving(tx, name);
    const target = folderOn(tx, lookup(tx, 'node', reference), name);
    const others = foldersOf(tx, name).filter(({ node }) => node.id !== target.node.id);
    const isOwn = target.claim !== undefined && ownersOf(tx, target).length > 0;
    const source = (isOwn ? undefined : replaced(tx, others)) ?? target;
    if (dryRun === true) return { warnings: [] };
    transferClaim(tx, source, target.node, 'bound');
    forgetLost(tx, ({ volume }) => volume === name);
    const copies = others.filter((folder) => hasFiles(tx, folder));
    return { warnings: copies.map(({ node }) => `node ${hostnameOf(node)} has another copy of volume "${name}"`) };
  });

/** The folder whose place the import takes. Errors: `conflict` if a service can still use it. */
function replaced(view: ClusterView, others: readonly Folder[]): Folder | undefined {
  const owned = ranked(
    view,
    others.filter((folder) => stampOf(folder) && !replacementOf(view, folder)),
  );
  const folder = owned.find((one) => one.claim !== undefined && isOutOfReach(view, one)) ?? owned[0];
  if (folder === undefined || isOutOfReach(view, folder)) return folder;
  const owner = ownersOf(view, folder).find((user) => hasSlot(view, user));
  if (owner === undefined) return folder;
  throw new ClusterError(
    'conflict',
    `volume "${folder.volume}" is in use by ${owner.slot} on node ${hostnameOf(folder.node)}: import there with --replace while the service is stopped, or use another name`,
  );
}
