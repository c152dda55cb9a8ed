/**
 * Builds the rows of `image ls`. The store does not record pulled images, so each manager is asked
 * for its copies.
 */

import { listCommits, pulledImages, usersByDigest } from '../../images/cluster-images.ts';
import { ByteStream } from '../../lib/byte-stream.ts';
import { deadline } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { ImageSummary } from '../../model/images/image.ts';
import type { ClusterImageRow } from '../../model/messages/cluster-images.ts';
import { shownImageName } from '../../model/values/image-reference.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { type ImagesOptions, managersOf } from './context.ts';

const answerLimitMs = 3_000;

export async function listImages(
  options: ImagesOptions,
  own: readonly ImageSummary[],
  onlyPushed: boolean,
): Promise<ClusterImageRow[]> {
  const { view } = options.store;
  const pulled = onlyPushed ? [] : [...pulledImages(view)];
  const answers = (pulled.length === 0 ? [] : options.consensus.members()).map(async ({ nodeId, addr }) =>
    (nodeId === options.nodeId ? own : await copiesAt(options, addr)).map((copy) => ({ ...copy, nodeId })),
  );
  const copies = (await Promise.all(answers)).flat();
  const [managers, users, commits] = [managersOf(options), usersByDigest(view), listCommits(view)];
  const row = ({ id, platforms, totalBytes }: ImageSummary, holders: readonly string[]) => ({
    digest: id,
    platforms: platforms.map(({ os, architecture, variant }) => [os, architecture, variant].filter(Boolean).join('/')),
    sizeBytes: totalBytes,
    holders: managers.filter((node) => holders.includes(node.id)).map(hostnameOf),
    managers: managers.length,
    neededBy: users.get(id) ?? [],
  });
  const pushed = [...view.list('image')];
  // Clients push each platform as an image of its own, and then the index.
  const inIndex = new Set(
    pushed.flatMap(({ id, platforms }) => platforms.map(({ digest }) => digest !== id && digest)),
  );
  const rows: ClusterImageRow[] = [];
  for (const image of pushed) {
    const { id, repository, names, holders, pushedAt, standsFor, builtFor } = image;
    const build = defined({ commit: commits.get(id), standsFor, builtFor });
    if (names.length > 0 || users.has(id) || !inIndex.has(id))
      rows.push({ ...row(image, holders), repository, names, origin: 'pushed', storedAt: pushedAt, ...build });
  }
  for (const [id, spec] of pulled) {
    const found = copies.filter((copy) => copy.id === id);
    if (found[0] === undefined) continue;
    const { repository } = shownImageName(spec.TaskTemplate.ContainerSpec.Image);
    const storedAt = view.serviceByName(spec.Name)?.meta.updatedAt ?? 0;
    const holders = found.map(({ nodeId }) => nodeId);
    rows.push({ ...row(found[0], holders), repository, names: [], origin: 'pulled', storedAt });
  }
  return rows;
}

/**
 * Asks a manager for its copies. A manager that does not answer counts as having none, because no
 * node could get them either.
 */
async function copiesAt({ dialer, clock }: ImagesOptions, addr: string): Promise<readonly ImageSummary[]> {
  const peer = dialer.dial(addr);
  const stream = new ByteStream(peer.openStream());
  try {
    stream.send({ kind: 'listCopies' });
    const late = () => new ClusterError('deadline', `${addr} does not answer`);
    const answer = await deadline(clock, answerLimitMs, stream.messages().next(), late);
    return answer.done !== true && answer.value.kind === 'copies' ? answer.value.copies : [];
  } catch {
    return [];
  } finally {
    stream.close();
    peer.close();
  }
}
