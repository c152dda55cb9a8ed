import { expect, test } from 'vitest';
import { composeYaml } from './yaml.ts';

test('a run of stray brackets makes one error, not one each', () => {
  const { documents } = composeYaml(`a: []\n${']'.repeat(10_000)}`);
  expect(documents.flatMap(({ errors }) => errors)).toHaveLength(1);
});
