import { expect, test } from 'vitest';
import type { Task } from '../model/objects.ts';
import type { Mount } from '../model/spec.ts';
import { listAllMounts } from './anonymous.ts';

const volume = (Source: string, Target: string): Mount => ({ Type: 'volume', Source, Target });
const bind: Mount = { Type: 'bind', Source: '/srv', Target: '/pg' };

/** Its node reports an anonymous volume at /pg/data. */
function task(Mounts: readonly Mount[]): Task {
  const container = { anonymousVolumes: [{ name: 't-0', target: '/pg/data' }] };
  return { spec: { ContainerSpec: { Image: 'app', Mounts } }, status: { container } } as unknown as Task;
}

test('a mount without a source gets its name, and a volume of the image is added', () => {
  const own = { ...volume('', '/pg//data/'), ReadOnly: true };
  expect(listAllMounts(task([own]))).toEqual([{ ...own, Source: 't-0' }]);
  expect(listAllMounts(task([bind]))).toEqual([bind, volume('t-0', '/pg/data')]);
});
