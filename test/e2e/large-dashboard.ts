/** The dashboard's real server on made-up lists: 300 nodes, 100 services, 5,000 tasks. */
import type { Page } from 'playwright-core';
import { createClient } from '../../src/client/index.ts';
import { readAssets } from '../../src/dashboard/assets.ts';
import { Dashboard } from '../../src/dashboard/server.ts';
import { realClock, realRandom } from '../../src/lib/real.ts';
import { apiNode, apiService, apiTask, MemorySource } from '../../src/live/testing/source.ts';

export async function largeDashboard() {
  const source = new MemorySource();
  const task = (at: number, state?: string) =>
    apiTask(`app${Math.floor(at / 50)}.${(at % 50) + 1}`, `n${(at % 300) + 1}`, state);
  for (let at = 1; at <= 300; at++) {
    source.put(
      'node',
      apiNode(`n${at}`, at > 5 ? {} : { ManagerStatus: { Leader: at === 1, Reachability: 'reachable' } }),
    );
  }
  for (let at = 0; at < 100; at++) source.put('service', apiService(`app${at}`, 50, 50));
  for (let at = 0; at < 5_000; at++) source.put('task', task(at));
  const { nodes, services, tasks } = source;
  const connect = () =>
    Object.assign(createClient({ socketPath: '/nonexistent' }), {
      nodes,
      services,
      tasks,
      changes: source.changes.bind(source),
    });
  const dashboard = new Dashboard({ connect, clock: realClock, random: realRandom, assets: await readAssets() });
  await dashboard.listen(0);
  /** Fails the task on node `at + 1`, and waits until the page has drawn that. */
  const fail = async (page: Page, at: number) => {
    source.put('service', apiService('app0', 49 - at, 50));
    source.put('task', task(at, 'failed'));
    await drawn(page, `[title="app0.${at + 1}: Failed"]`);
  };
  return { dashboard, fail };
}

/**
 * Waits, without polling, for the first frame with the element. Returns the ms since navigation.
 */
export function drawn(page: Page, selector: string): Promise<number> {
  return page.evaluate(`new Promise((resolve) => {
    const check = () => {
      if (document.querySelector(${JSON.stringify(selector)}) === null) return;
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
    };
    const observer = new MutationObserver(check);
    observer.observe(document, { subtree: true, childList: true, attributes: true });
    check();
  })`);
}
