/** The pushed images that a demoted manager would take with it. Pure. */

import { listed } from '../lib/listed.ts';
import { plural } from '../lib/text.ts';
import { formatNodeCommand } from '../model/cluster/node-command.ts';
import type { Image, Node } from '../model/objects.ts';
import { type Advised, addAdvice, markLossy, offerCommand } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import { hostnameOf, nodeReference } from '../tasks/name.ts';

/** The Raft group. The store also has the managers that were lost before a recovery. */
type Members = readonly { readonly nodeId: string }[];

/**
 * Lists the images for which the node's demotion waits: it has them, and no manager that stays and
 * is up does. A node that is down can hand over nothing, so its demotion never waits.
 */
export function listAwaitedImages(view: ClusterView, node: Node, members: Members): readonly Image[] {
  const isUp = node.status.state === 'ready' || node.status.state === 'disconnected';
  if (node.spec.Role !== 'worker' || !isUp || members.every(({ nodeId }) => nodeId !== node.id)) return [];
  const stayingIds = members
    .flatMap(({ nodeId }) => view.get('node', nodeId) ?? [])
    .filter(({ id, spec, status }) => id !== node.id && spec.Role === 'manager' && status.state !== 'down')
    .map(({ id }) => id);
  return [...view.list('image')].filter(
    ({ holders }) => holders.includes(node.id) && !stayingIds.some((id) => holders.includes(id)),
  );
}

/** Says what the node's demotion waits for, and how to end that. Undefined: for no image. */
export function explainAwaitedImages(view: ClusterView, node: Node, members: Members): Advised | undefined {
  const images = listAwaitedImages(view, node, members);
  if (images.length === 0) return undefined;
  const name = hostnameOf(node);
  const giveUp = `to take ${name} out of the cluster without them`;
  const leave = formatNodeCommand('leave --force', nodeReference(view, node));
  const names = listed([...new Set(images.map(({ names: [first], repository }) => first ?? repository))]);
  return addAdvice(
    `${name} stays a manager until another one has copied ${plural(images.length, 'pushed image')} from it (${names})`,
    [
      offerCommand('to see the copies', 'tscluster image ls'),
      'if that gets no further, make room on the disks of the other managers, or push the images to one of them',
      markLossy(offerCommand('to give up an image', 'tscluster image rm IMAGE')),
      {
        text: `${giveUp}, run there: ${leave}`,
        ways: [{ text: giveUp, steps: [{ on: name, run: leave }], losesData: true }],
      },
    ],
  );
}
