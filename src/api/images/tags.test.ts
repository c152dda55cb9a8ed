import { expect, test } from 'vitest';
import { withClusterImages } from './convert.ts';

const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`;
const copy = (name: string, digit: string, nodeId: string, storedAt: number) => ({
  name: `docker.io/${name}@${digestOf(digit)}`,
  digest: digestOf(digit),
  nodeId,
  storedAt,
});
const pushed = (digit: string, ...names: string[]) => ({
  digest: digestOf(digit),
  repository: 'shop/web',
  names,
  origin: 'pushed',
});

/** Returns the first digit of each copy that has its tag now. */
function listHolders(images: readonly object[], kept: readonly object[] = []): string {
  const { images: all } = withClusterImages({ images }, kept);
  return all.flatMap(({ name, hasLostTag }) => (hasLostTag || !/:\w+@/.test(name) ? [] : name.at(-1))).join('');
}

test("a pushed image has the tag that the managers record, also after an earlier build's push", () => {
  const images = [copy('shop/web:latest', 'a', 'n1', 1), copy('shop/web:latest', 'b', 'n1', 2)];
  expect(listHolders(images, [pushed('a', 'shop/web:latest'), pushed('b')])).toBe('a');
  expect(listHolders(images, [pushed('a'), pushed('b'), pushed('c', 'shop/web:latest')])).toBe('c');
  expect(listHolders(images, [pushed('a'), pushed('b')])).toBe('');
});

test("a registry's tag belongs to the image that came last, although a new node pulls an earlier one", () => {
  const images = [
    copy('library/nginx:1', 'a', 'n1', 1),
    copy('library/nginx:1', 'b', 'n1', 2),
    copy('library/nginx:1', 'a', 'n2', 3),
    copy('library/nginx:2', 'c', 'n2', 0),
  ];
  expect(listHolders(images)).toBe('bc');
});
