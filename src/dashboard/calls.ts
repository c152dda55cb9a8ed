/** Answers the calls of the page. Specs stay here, so no environment variable reaches a browser. */
import type { Client } from '../client/index.ts';
import { BoundedCache } from '../lib/bounded-cache.ts';
import { defined } from '../lib/defined.ts';
import { invalid } from '../lib/errors.ts';
import type { Random } from '../lib/random.ts';
import { withoutDigest } from '../live/rows.ts';
import { type Action, prepareAction } from './actions.ts';
import { newSecret } from './guard.ts';
import type { Calls, ServiceDetails, TaskDetails } from './protocol.ts';

export type Params = Readonly<Record<string, string | undefined>>;

type Handlers = { readonly [Name in keyof Calls]: (params: Params) => Promise<Calls[Name]['result']> };

const plansMax = 64;

export function createCalls(client: Client, random: Random): Handlers {
  const planned = new BoundedCache<string, Action>(plansMax);
  return {
    service: ({ id = '' }) => serviceDetails(client, id),
    task: ({ id = '' }) => taskDetails(client, id),
    problems: async ({ id = '' }) =>
      ((await client.nodes.inspect(id)).TsCluster?.NetworkProblems ?? []).map(({ Message }) => Message),
    usage({ service, task, node }) {
      const selection = defined({ service, task, node });
      return client.usage({ ...selection, history: Object.keys(selection).length > 0 });
    },
    async plan({ kind = '', id = '', value = '' }) {
      const action = await prepareAction(client, { kind, id, value });
      const planId = newSecret(random);
      planned.set(planId, action);
      return { id: planId, effects: action.effects, warnings: action.warnings };
    },
    async apply({ id = '' }) {
      const action = planned.get(id);
      if (action === undefined) throw invalid('This preview has expired. Nothing was changed.');
      await action.apply();
      return null;
    },
  };
}

async function serviceDetails(client: Client, id: string): Promise<ServiceDetails> {
  const [explanation, history, current] = await Promise.all([
    client.services.explain(id),
    client.services.history(id),
    client.tasks.list({ service: [id], 'desired-state': ['running'], '_up-to-date': ['true'] }),
  ]);
  return {
    explanation,
    upToDate: current.filter(({ Status }) => Status.State === 'running').length,
    revisions: history.map(({ Revision, Since, Spec }) => ({
      number: Revision,
      since: Date.parse(Since),
      image: withoutDigest(Spec.TaskTemplate.ContainerSpec.Image),
    })),
  };
}

async function taskDetails(client: Client, id: string): Promise<TaskDetails> {
  const [explanation, { Status }] = await Promise.all([client.tasks.explain(id), client.tasks.inspect(id)]);
  return { explanation, status: Status };
}
