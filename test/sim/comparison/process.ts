/** The process that plays lists on one build. */
import { runCleanups } from '../releases/outside-vitest.ts';
import type { List } from './list.ts';
import { playList } from './player.ts';

async function answer(list: List): Promise<void> {
  const played = await playList(list);
  await runCleanups();
  process.send(played);
}

process.on('message', (list: List) => void answer(list));
process.on('disconnect', () => process.exit(0));
