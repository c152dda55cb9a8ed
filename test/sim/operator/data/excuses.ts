/**
 * When a task need not find a token. Each excuse is something that the operator has sent, or a
 * limit that `design/volumes.md` admits. None is a word or a rule of the product.
 */
import { isDeepStrictEqual } from 'node:util';
import { findPathBelow } from '../../../../src/worker/executor/memory-files.ts';
import { imageVolumes, listFiles, type Release } from './applications.ts';
import type { Container, Place } from './container.ts';

/** The last token in one of the application's files. */
export interface Debt {
  readonly token: string;
  /** The last container that has written or found it. */
  readonly holder: Container;
  readonly place: Place;
  readonly isFilled: boolean;
  /** The time of the first such write to the place. */
  readonly since: number;
  /** From then on the cluster can know that the place has files. */
  knownAt: number;
}

/** A release has become that of the service. */
export interface Change {
  readonly serviceId: string;
  readonly release: Release;
  /** The volumes and paths that its commands have named. */
  readonly leaves: ReadonlySet<string>;
  readonly sentAt: number;
  readonly kind: 'creation' | 'update' | 'rollback';
}

/** Whether the operator has said that the volume follows the image, by mounting data amid the image's files. */
export function followsImage(container: Container, place: Place): boolean {
  // An anonymous volume is data too, once an earlier task has handed it over.
  const isHandedOver = (target: string) => !container.locate(target).source.startsWith(`${container.task.id}-`);
  const isData = ({ type, source, isReadOnly, target }) =>
    (source || (type === 'volume' && isHandedOver(target))) && !isReadOnly && findPathBelow(place.target, target);
  return container.isFilled(place) && container.release.mounts.some(isData);
}

/** A container that lacks a token. */
export interface Miss {
  /** Where it has looked. */
  readonly place: Place;
  /** What it has at the target of the token's mount. */
  readonly successor: Place;
  /** Those between the release of the token's holder and its own. */
  readonly changes: readonly Change[];
  /** The place has come without a line of the file: with the image, or with the end of a consent. */
  readonly isUnwritten: boolean;
  /** A rollback has asked for the volume that the token's had replaced: one that was left, or that its image has filled. */
  readonly isDisplaced: boolean;
}

export function findExcuse(debt: Debt, miss: Miss): string | undefined {
  const { place, successor, changes, isUnwritten, isDisplaced } = miss;
  const moves = changes.filter(({ release }) => leadsElsewhere(debt, debt.holder.release, release));
  if (changes.some(({ leaves }) => leaves.has(debt.place.source))) return 'a command has named its volume';
  const movesItself = (one: Change) =>
    leadsElsewhere(debt, (changes[changes.indexOf(one) - 1] ?? debt.holder).release, one.release);
  if (isDisplaced || moves.some((one) => one.kind === 'rollback' && movesItself(one)))
    return 'a rollback has asked for another image or mount';
  const others = changes.filter(({ kind }) => kind === 'creation' || isUnwritten);
  if ([...moves, ...others].some(({ sentAt }) => sentAt < debt.knownAt))
    return 'the first write has followed the verdict';
  if (changes.slice(0, -1).some(({ release }) => onlyReads(release, debt))) return 'a release has only read its volume';
  if (moves.length > 0 && [place, successor].some((one) => one.hadFiles && one.source !== debt.place.source))
    return 'the operator has bound a folder with files in its place';
  const isCovered = (place.kind === 'scratch' || place.isReadOnly) && findPathBelow(debt.place.target, place.target);
  return isCovered && changes.length > 0 ? 'the operator has put a tmpfs or a read-only volume below' : undefined;
}

/**
 * Whether the operator has sent a new image that has files of its own in the `VOLUME` at `place`,
 * and the token is still there below it. Leaving that volume out would run the old image's files.
 */
export function isHiddenByImage({ token, holder, place: earlier }: Debt, { image }: Release, place: Place): boolean {
  const isFilled = Boolean(imageVolumes.get(image)?.[place.target]);
  return isFilled && image !== holder.release.image && holder.read(earlier).includes(token);
}

function leadsElsewhere({ isFilled }: Debt, before: Release, after: Release): boolean {
  const getLayout = (one: Release) => [one.name, one.mounts, listFiles(one), isFilled && one.image];
  return !isDeepStrictEqual(getLayout(before), getLayout(after));
}

function onlyReads({ mounts }: Release, { place }: Debt): boolean {
  return mounts.some(({ source, isReadOnly }) => isReadOnly && place.source.endsWith(`_${source}`));
}
