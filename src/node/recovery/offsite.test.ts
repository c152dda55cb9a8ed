import { expect, test } from 'vitest';
import { Shelf } from '../../manager/backups/testing/shelf.ts';
import { fetchState } from './offsite.ts';

/** Returns why the state of a run without these snapshots is not fetched. */
function fetchWithout(paths: readonly string[], mustBeWhole: boolean) {
  const { snapshots } = new Shelf().run('old', 1, { volumes: [{}, { volume: 'pr7' }], hasImages: true });
  const repository = {
    open: async () => 'repository',
    snapshots: async () => snapshots.filter(({ path }) => !paths.includes(path)),
    read: () => expect.fail('it reads the state'),
  };
  return fetchState(repository, 'old', mustBeWhole).catch(({ message }) => message);
}

test.each([
  [
    ['/images.tar', '/volume-data.tar'],
    /lost its pushed images and 1 volume, .* state and pr7\. .*push .*without --at/,
  ],
  [['/images.tar'], /lost its pushed images, .* state, data and pr7\. /],
  [['/volume-pr7.tar'], /lost 1 volume, .* state and data\. "tscluster volume restore --all" without --at/],
  [[], /it reads the state/],
])('a run without %j says what it lacks, but only to a caller who asks', async (paths, text) => {
  expect(await fetchWithout(paths, true)).toMatch(text);
  expect(await fetchWithout(paths, false)).toBe('it reads the state');
});
