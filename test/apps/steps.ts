/** Makes each test of a file a step in the life of running apps. A step works without those before it. */

import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import { type Client, clients } from './clients.ts';
import { Messages } from './messages.ts';
import { Site, type SiteOptions } from './site.ts';
import type { AppName } from './stacks.ts';

export interface Apps {
  site: Site;
  readonly clients: Map<AppName, Client>;
  readonly messages: Messages;
  /** All services run and take writes. What they acknowledged is there, once, and undamaged. */
  expectWhole(): Promise<void>;
}

/** Deploys the stacks before the first step, and lets their clients write until after the last. */
export function runApps(options: SiteOptions, stacks: readonly AppName[]): Apps {
  const apps = { clients: new Map(), messages: new Messages(), expectWhole } as Apps;
  const ledgers = () => [...apps.clients.values()].flatMap((client) => Object.entries(client.ledgers));

  async function expectWhole(): Promise<void> {
    await apps.site.settled();
    const damage = await Promise.all([...apps.clients.values()].map((client) => client.check()));
    expect(damage.flat(), damage.flat().join('; ')).toEqual([]);
    expect(apps.messages.unexpected.splice(0)).toEqual([]);
  }

  beforeAll(async () => {
    apps.site = await Site.up(options, stacks);
    await apps.messages.listen(apps.site);
    // A crowded machine may take minutes to start the databases that the sites wait for.
    apps.messages.allow(/no task has run/);
    await Promise.all(stacks.map((stack) => apps.site.deploy(stack)));
    for (const stack of stacks) apps.clients.set(stack, clients[stack](apps.site));
    await Promise.all(ledgers().map(([, ledger]) => ledger.progress()));
  });

  afterEach(async ({ task }) => {
    if (task.result?.state === 'fail') console.error(await apps.site.describe());
    await apps.messages.withdraw(apps.site);
  });

  afterAll(async () => {
    for (const [name, ledger] of ledgers()) {
      await ledger.stop();
      console.log(`${name}: ${ledger.acknowledged.size} writes acknowledged, ${ledger.failures.length} failed`);
    }
    apps.messages.close();
    await apps.site?.down();
  });
  return apps;
}
