/** Breaks the rollback of a stack on purpose, to show that L3 can fail, also beside each of its exceptions. */
import { expect, onTestFinished, test, vi } from 'vitest';
import * as outcomes from '../../../src/tasks/releases/deploy-outcome.ts';
import * as returning from '../../../src/tasks/releases/stack-return.ts';
import { Returns } from './returns.ts';
import { describeShop, Rig } from './rig.ts';

const { findReturn } = returning;

/** Deploys two more releases, rotates the password, and rolls back. */
async function rollBack(): Promise<void> {
  const rig = await Rig.open(describeShop());
  const returns = new Returns(rig);
  for (const tag of [2, 3])
    await returns.watch('stack deploy', () =>
      rig.deploy({ migrate: `once:${tag}`, api: `api:${tag}`, web: `web:${tag}` }),
    );
  await returns.watch('secret update', () => rig.run('secret update shop_pw -', 'second'));
  await returns.watch('stack rollback shop', () => rig.run('stack rollback shop'));
}

function mutateReturn(mutant: typeof findReturn): void {
  vi.spyOn(returning, 'findReturn').mockImplementation(mutant);
}

test('a rollback that keeps the migration and names the kept password passes', rollBack);

test.each([
  [
    'one service goes a deploy too far',
    () => mutateReturn((stack, one, to) => findReturn(stack, one, one.spec.Name === 'shop_web' ? 1 : to)),
    /L3 web has web:1 .* but had web:2/,
  ],
  [
    'the password stays without a word',
    () => mutateReturn((...question) => ({ spec: findReturn(...question).spec })),
    /L3 api has api:2 second .* but had api:2 first/,
  ],
  [
    'a service gets a size that it never had',
    () =>
      mutateReturn((...question) => {
        const way = findReturn(...question);
        return question[1].spec.Name === 'shop_web'
          ? { ...way, spec: { ...way.spec, Mode: { Replicated: { Replicas: 3 } } } }
          : way;
      }),
    /L3 web has .* x3/,
  ],
  [
    'the migration goes back too',
    () => vi.spyOn(outcomes, 'collectOneTime').mockReturnValue(new Set()),
    /L3 migrate has once:2/,
  ],
])('L3 notices if %s', async (_, mutate, violation) => {
  onTestFinished(() => void vi.restoreAllMocks());
  mutate();
  await expect(rollBack()).rejects.toThrow(violation);
});
