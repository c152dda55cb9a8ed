/** The manual's first deploy prints on a terminal exactly what its page shows. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { FakeNode } from '../../src/api/testing/fake-node.ts';
import { blocksOf, commandsOf, sectionOf } from '../support/markdown.ts';
import { Screen } from '../support/screen.ts';
import { Scene } from './scene.ts';

test('docs/first-cluster.md shows the output of its deploy', async () => {
  const text = readFileSync(new URL('../../docs/first-cluster.md', import.meta.url), 'utf8');
  const [file, commands, shown] = blocksOf(sectionOf(text, 'Deploy a stack'));
  const [scene, screen] = [await Scene.make(), new Screen(120, 24)];
  const digest = `sha256:${'a'.repeat(64)}`;
  const resolving = vi.spyOn(FakeNode.prototype, 'resolveImage').mockResolvedValue({ digest, platforms: [] });
  writeFileSync(join(scene.shell.dir, 'shop.yml'), file.text);
  const [{ name: first }, ...others] = scene.world.agents;
  for (const { name } of others) await scene.sh(`node update --availability pause ${name}`);
  await scene.shell.ok('secret create db_password -', 's3cret');
  const { code } = await scene.shell.run(commandsOf(commands).at(-1).line, undefined, {
    stdout: screen,
    stderr: screen,
  });
  resolving.mockRestore();
  expect([code, await screen.read()]).toEqual([0, shown.text.replaceAll('…', first).trimEnd().split('\n')]);
});
