import { expect, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { ImageStore, type ImageStoreOptions } from './store.ts';

test('a task that needs an image whose pull nothing waits for any more begins another pull', async () => {
  let calls = 0;
  const call = () => {
    calls += 1;
    return new Promise(() => {});
  };
  const options = { containerd: { call }, clock: new VirtualClock() } as unknown as ImageStoreOptions;
  const store = new ImageStore(options);
  const [one, other] = [new AbortController(), new AbortController()];
  const given = store.ensure('nginx', undefined, one.signal);
  one.abort(new Error('removed'));
  await expect(given).rejects.toThrow('removed');
  const next = store.ensure('nginx', undefined, other.signal);
  await expect.poll(() => calls).toBe(2);
  other.abort(new Error('over'));
  await expect(next).rejects.toThrow('over');
});
