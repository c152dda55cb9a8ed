import { expect, test } from 'vitest';
import { withRestart } from '../model/releases/update.ts';
import { chooseRollback } from './rollback.ts';

const web = (Image: string, Replicas = 2, Labels = {}) => ({
  Name: 'web',
  Labels,
  TaskTemplate: { ContainerSpec: { Image } },
  Mode: { Replicated: { Replicas } },
});
const [good, bad] = [web('web:1'), web('web:2')];

/** `revisions` come oldest first. */
function choose(PreviousSpec: object, ...revisions: object[]) {
  const history = revisions
    .map((one, at) => ({ Revision: at + 1, ...('Spec' in one ? one : { Spec: one }) }))
    .reverse();
  return chooseRollback(history, { Spec: history[0].Spec, PreviousSpec });
}

test('right after an update, it is the plain rollback', () => {
  expect(choose(good, good, bad)).toEqual({ revision: 1, spec: good, isPrevious: true });
});

test('it goes behind a scaling, and keeps the size', () => {
  expect(choose(bad, good, web('web:2', 5))).toEqual({ revision: 1, spec: web('web:1', 5) });
});

test('it goes behind a restart', () => {
  expect(choose(bad, good, bad, withRestart(bad))).toEqual({ revision: 1, spec: good });
});

test('it undoes only the last change, also if that has left the containers alone', () => {
  expect(choose(bad, good, bad, web('web:2', 2, { team: 'shop' }))).toEqual({
    revision: 2,
    spec: bad,
    isPrevious: true,
  });
});

test('it skips a revision that has never served', () => {
  const failed = { Spec: bad, SkipsTo: 1 };
  expect(choose(bad, good, failed, web('web:3'))).toMatchObject({ revision: 1, notice: expect.any(String) });
  expect(choose(web('web:3'), good, failed, web('web:3', 5))).toMatchObject({ revision: 1, spec: web('web:1', 5) });
});

test('a service that was only scaled and restarted has nothing to return to', () => {
  expect(choose(good, good, withRestart(web('web:1', 5)))).toBeUndefined();
});

test('nor has one that was rolled back from a revision that never served', () => {
  expect(choose(bad, good, { Spec: bad, SkipsTo: 1 }, good)).toBeUndefined();
});

test('it cancels a write that waits, and keeps the spec', () => {
  const history = [bad, good].map((Spec, at) => ({ Revision: 2 - at, Spec }));
  const service = { Spec: bad, PreviousSpec: good, TsCluster: { QueuedSpec: web('web:3') } };
  expect(chooseRollback(history, service)).toMatchObject({ revision: 2, spec: bad });
});
