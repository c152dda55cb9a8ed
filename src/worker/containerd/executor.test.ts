import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { realClock, realRandom } from '../../lib/real.ts';
import { FakeNetworkDriver } from '../network/testing/fake.ts';
import { assignedTask } from '../testing/tasks.ts';
import { createContainerdExecutor } from './executor.ts';

test('a node with many tasks is no leak to warn of', async () => {
  const warnings: string[] = [];
  const note = ({ name }: Error) => void warnings.push(name);
  process.on('warning', note);
  const executor = createContainerdExecutor({
    address: '/nowhere',
    namespace: 'unit',
    stateDir: '/nowhere',
    hostname: 'n',
    version: '0',
    engineLabels: {},
    mirrors: [],
    insecureRegistries: [],
    network: new FakeNetworkDriver(),
    clock: realClock,
    random: realRandom,
    log: silentLog,
  });
  for (let at = 0; at < 50; at++)
    executor.controller(assignedTask(`t${at}`), { secret: () => undefined, config: () => undefined });
  await new Promise(setImmediate);
  process.off('warning', note);
  expect(warnings).toEqual([]);
  await executor.close();
});
