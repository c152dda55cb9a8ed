import { expect, test } from 'vitest';
import { identifyRelease } from './identity.ts';

const container = { Image: 'web:1', Env: ['A=1', 'B=2'] };
const first = identifyRelease({ ContainerSpec: container });

test("a restart is no new release, even after Docker's client has rewritten the spec", () => {
  const ContainerSpec = { Env: ['B=2', 'A=1'], Image: 'web:1', Args: [], StopGracePeriod: 1e10 };
  expect(identifyRelease({ ContainerSpec, ForceUpdate: 1, Placement: { MaxReplicas: 1 } })).toBe(first);
});

test.each([
  { Image: 'web:2' },
  { Env: ['A=2', 'B=2'] },
  { Args: ['--new'] },
  { Secrets: [{ SecretID: 'upload', SecretName: 'files' }] },
  { Configs: [{ ConfigID: 'page', ConfigName: 'page' }] },
])('%j is a new release', (change) => {
  expect(identifyRelease({ ContainerSpec: { ...container, ...change } })).not.toBe(first);
});
