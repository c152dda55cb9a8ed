import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { memoryDuplex } from '../../lib/testing/memory-duplex.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import type { AgentMessage, ManagerMessage } from '../../model/messages/assignment.ts';
import type { Peer } from '../../rpc/port.ts';
import { MemoryExecutor } from '../executor/memory.ts';
import { ManagerSession } from './session.ts';

test('an election at the start causes a warning only if it lasts', async () => {
  const [clock, random, ignore] = [new VirtualClock(), seededRandom(1), () => undefined];
  const warnings: string[] = [];
  const openSession = () => {
    const { left, right } = memoryDuplex<AgentMessage, ManagerMessage>(clock);
    right.onMessage(() => right.send({ kind: 'redirect', leader: null }));
    return left;
  };
  const session = new ManagerSession({
    addr: 'n1',
    managers: [{ nodeId: 'm1', addr: 'm1' }],
    recoveredAt: 0,
    clock,
    random,
    certificate: ignore,
    recovered: ignore,
    opened: ignore,
    closed: ignore,
    received: ignore,
    removed: ignore,
    dialer: { dial: () => ({ openSession, close: ignore }) as unknown as Peer },
    describe: () => new MemoryExecutor({ clock, random }).describe(),
    log: { ...silentLog, warn: (message) => warnings.push(message) },
  });
  session.start();
  await clock.advance(3_000);
  expect(warnings).toEqual([]);
  await clock.advance(10_000);
  expect(warnings).toEqual(['no session with the managers']);
  await session.stop();
});
