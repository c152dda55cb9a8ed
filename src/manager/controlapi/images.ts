/**
 * Lists and prunes the images of all nodes. The store does not record those images, so each call
 * asks the nodes.
 */

import { imageNameOf, neededImages } from '../../images/needed.ts';
import { detailsToSend, type ImageList, type ImageOnNode } from '../../model/messages/image.ts';
import type { NodeReply } from '../../model/messages/node-request.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf } from '../../tasks/name.ts';
import type { ControlApiOptions, Handler } from './context.ts';

export const listImages: Handler<'image.list'> = ({ store, ask }) =>
  fromAllNodes(store.view, async ({ id }) => ask?.(id, { kind: 'listImages' }));

export const pruneImages: Handler<'image.prune'> = async (options, request) => {
  const { all, until = Number.POSITIVE_INFINITY, digests } = request;
  const { images, warnings } = await listImages(options, {});
  const unneeded = images.filter(
    ({ neededBy, usedAt, storedAt, digest }) =>
      neededBy.length === 0 &&
      (digests?.includes(digest) ?? true) &&
      (all || usedAt !== undefined) &&
      (usedAt ?? storedAt) <= until,
  );
  const removed = await removeFromNodes(options, unneeded);
  return { ...removed, warnings: [...warnings, ...removed.warnings] };
};

/** Removes these copies, and returns those that are gone. A node keeps the images of its tasks. */
export function removeFromNodes({ store, ask }: ControlApiOptions, copies: readonly ImageOnNode[]): Promise<ImageList> {
  return fromAllNodes(store.view, async ({ id }) => {
    const names = copies.filter(({ nodeId }) => nodeId === id).map(({ name }) => name);
    return names.length === 0 ? {} : ask?.(id, { kind: 'removeImages', names });
  });
}

async function fromAllNodes(
  view: ClusterView,
  ask: (node: Node) => Promise<NodeReply | undefined>,
): Promise<ImageList> {
  const replies = await Promise.all([...view.list('node')].map(async (node) => ({ node, reply: await ask(node) })));
  const needed = neededImages(view);
  const images = replies.flatMap(({ node, reply }) => {
    const tasks = [...view.tasksOfNode(node.id)].map(({ spec, serviceName }) => ({
      image: imageNameOf(spec),
      serviceName,
    }));
    return (reply?.inventory?.images ?? []).map((facts) => {
      const here = tasks.filter(({ image }) => image === facts.name).map(({ serviceName }) => serviceName);
      const neededBy = [...new Set([...(needed.get(facts.name) ?? []), ...here])].sort();
      return { ...facts, nodeId: node.id, hostname: hostnameOf(node), neededBy };
    });
  });
  const warnings = replies.flatMap(({ node, reply = { error: 'it does not answer' } }) =>
    reply.error === undefined ? [] : [`the images of node ${hostnameOf(node)} are left out: ${reply.error}`],
  );
  const totalBytes = replies.reduce((sum, { reply }) => sum + (reply?.inventory?.totalBytes ?? 0), 0);
  const details = detailsToSend(replies.flatMap(({ reply }) => reply?.inventory?.details ?? []));
  return { images, details, totalBytes, warnings };
}
