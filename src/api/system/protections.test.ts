import { expect, test } from 'vitest';
import { TestApi } from '../testing/fake-node.ts';

test('info says which protections the node has, and warns of those that it lacks', async () => {
  const api = await TestApi.make();
  const info = api.node.info();
  const warnings = ['containers run without AppArmor'];
  api.node.info = () => ({ ...info, runtime: { ...info.runtime, appArmor: false, swapLimit: true, warnings } });
  expect((await api.get('/info')).body).toMatchObject({
    SwapLimit: true,
    SecurityOptions: ['name=seccomp,profile=builtin'],
    Warnings: warnings,
  });
});
