import { expect, test } from 'vitest';
import type { Task } from '../../model/objects.ts';
import type { Mount } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import { listAllMounts, listHiddenVolumes } from './anonymous.ts';

const volume = (Source: string, Target: string): Mount => ({ Type: 'volume', Source, Target });
const bind: Mount = { Type: 'bind', Source: '/srv', Target: '/pg' };

/** Its node reports an anonymous volume at /pg/data. */
function task(Mounts: readonly Mount[], state: TaskState = TaskState.running): Task {
  const container = { anonymousVolumes: [{ name: 't-0', target: '/pg/data' }] };
  return { spec: { ContainerSpec: { Image: 'app', Mounts } }, status: { state, container } } as unknown as Task;
}

test.each([
  ['inside a named one', [volume('db', '/pg/')], 1],
  ['of the spec inside a named one', [volume('db', '/pg'), volume('', '/pg/data')], 1],
  ['beside a named one with a similar path', [volume('db', '/pg/dat')], 0],
  ['around a named one', [volume('db', '/pg/data/base')], 0],
  ['inside a bind mount', [bind], 0],
])('an anonymous volume %s has the right number of warnings', (_, mounts, count) => {
  expect(listHiddenVolumes(task(mounts))).toHaveLength(count);
  expect(listHiddenVolumes(task(mounts, TaskState.shutdown))).toEqual([]);
});

test('a mount without a source gets its name, and a volume of the image is added', () => {
  const own = { ...volume('', '/pg//data/'), ReadOnly: true };
  expect(listAllMounts(task([own]))).toEqual([{ ...own, Source: 't-0' }]);
  expect(listAllMounts(task([bind]))).toEqual([bind, volume('t-0', '/pg/data')]);
});
