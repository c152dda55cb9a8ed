/** Every history of three moves among three nodes, against a store from each earlier moment. */
import { expect, test } from 'vitest';
import type { CopyMark } from '../model/volumes/volume.ts';
import { findReplacedMark } from '../model/volumes/volume.ts';
import { compareCopies, isWhole, listLatest } from './order.ts';

interface Disk {
  readonly stamp: { lineage: string; generation: number };
  readonly mark?: CopyMark;
  /** The truth: how many writes its files have. */
  readonly writes: number;
}

interface Moment {
  readonly disks: Readonly<Record<string, Disk | undefined>>;
  /** The node with the claim. */
  readonly home: string;
}

const stampOf = (generation: number) => ({ lineage: 'main', generation });

/** Lists the moments of one move. It draws no generation while a node has not reported. */
function move({ disks, home }: Moment, to: string, fails: boolean, draws: boolean): readonly Moment[] {
  const [source, old] = [disks[home], disks[to]];
  const moveId = `after write ${source.writes}`;
  const beside = old && { replaces: old.mark.moveId, oldGeneration: old.mark.oldGeneration ?? old.stamp.generation };
  const partial = { stamp: source.stamp, writes: old?.writes ?? 0, mark: { state: 'partial', moveId, ...beside } };
  const marked = { ...source, mark: { state: 'old', moveId } };
  const used = { stamp: stampOf(source.stamp.generation + Number(draws)), writes: source.writes + 1 };
  const at = (sent, received, claimed = home) => ({ disks: { ...disks, [home]: sent, [to]: received }, home: claimed });
  const end = fails
    ? [at(used, partial), at(used, old && { ...partial, mark: findReplacedMark(partial.mark) })]
    : [at(marked, source), at(marked, used, to)];
  return [at(source, partial), at(marked, partial), ...end];
}

function listHistories(draws: readonly boolean[]): readonly (readonly Moment[])[] {
  const extend = (history: readonly Moment[]) =>
    ['n1', 'n2', 'n3']
      .filter((to) => to !== history.at(-1).home)
      .flatMap((to) => [true, false].flatMap((fails) => draws.map((one) => move(history.at(-1), to, fails, one))))
      .map((moments) => [...history, ...moments]);
  return extend([{ disks: { n1: { stamp: stampOf(1), writes: 1 } }, home: 'n1' }])
    .flatMap(extend)
    .flatMap(extend);
}

/** Returns the answers for all pairs of copies of which the first has more writes. */
function collectAnswers(draws: readonly boolean[]): ReadonlySet<string> {
  const answers = new Set<string>();
  for (const history of listHistories(draws))
    for (const [at, { disks }] of history.entries())
      for (const saved of history.slice(0, at + 1)) {
        const copies = Object.entries(disks)
          .map(([id, reported]) => ({ reported, claim: id === saved.home ? saved.disks[id] : undefined }))
          .filter(isWhole);
        for (const one of copies)
          for (const other of copies.filter(({ reported }) => reported.writes < one.reported.writes))
            answers.add(`${one.reported.mark ? 'old' : 'current'} ${compareCopies(one, other)}`);
      }
  return answers;
}

test('a copy with more writes is the later one, whenever the store was saved', () => {
  expect(collectAnswers([true])).toEqual(new Set(['current later', 'old later']));
});

test('moves without a generation leave the order of old copies unknown, but never wrong', () => {
  expect(collectAnswers([true, false])).toEqual(new Set(['current later', 'old later', 'old unknown']));
});

test('two unmarked copies of one generation have no order until a user chooses', () => {
  const reported = { stamp: stampOf(3) };
  const [claimed, chosen] = [3, 4].map((generation) => ({ reported, claim: { stamp: stampOf(generation) } }));
  expect(listLatest([claimed, { reported }])).toHaveLength(2);
  expect(listLatest([{ reported }, chosen])).toEqual([chosen]);
});

test('the old copy under a move back of an earlier release ranks below the source of that move', () => {
  const source = { reported: { stamp: stampOf(2), mark: { state: 'old', moveId: 'back' } } };
  const target = { reported: { stamp: stampOf(2), mark: { state: 'partial', moveId: 'back', replaces: 'first' } } };
  expect(compareCopies(target, source)).toBe('earlier');
});
