/** What a service is meant to be, and what it was before, in the words of a stack file. */

import type { ApiSchedule } from '../../../model/messages/schedule.ts';
import type { Level } from '../../../presentation/health.ts';
import { runTexts } from '../../../presentation/schedule.ts';
import type { ServiceRow } from '../../../presentation/state.ts';
import type { ServiceDetails } from '../../protocol.ts';
import { clock } from '../clock.ts';
import { Action } from './action.tsx';
import { Section } from './basics.tsx';
import { Table } from './table.tsx';

/**
 * The groups of fields. A field belongs to the last group whose pattern matches, and is shown
 * without the matched prefix.
 */
const groups = Object.entries({
  Container: /^/,
  'Scale and schedule': /^deploy\.(?=mode|replicas|max_concurrent)|^x-(?=schedule|autoscale)/,
  'Routes and ports': /^(x-|deploy\.)?(?=routes|ports|endpoint_mode)/,
  Networks: /^networks\./,
  Mounts: /^volumes\./,
  Secrets: /^secrets\./,
  Configs: /^configs\./,
  Environment: /^environment\./,
  Resources: /^deploy\.resources\./,
  Placement: /^deploy\.placement\.|^x-(?=failover|sticky|rebalance|exclusive)/,
  'Health check': /^healthcheck\./,
  Updates: /^deploy\.update_config\.|^x-(?=progress|drain)/,
  Rollbacks: /^deploy\.rollback_config\./,
  Restarts: /^deploy\.restart_policy\./,
  Labels: /^(?=(deploy\.)?labels\.)/,
});
/**
 * Matches the fields that are left out: those that the head of the screen shows, and defaults that
 * nobody looks for.
 */
const obvious = [
  /^(deploy\.(name|runtime)|isolation|forced restarts)=|labels\.com\.docker\.stack\./,
  /(\.mode=default|endpoint_mode=vip|\.propagation=rprivate|driver_config\.name=local)$/,
];

export function Definition({ definition }: Pick<ServiceDetails, 'definition'>) {
  const settings = definition.flatMap(({ Field, New }) => {
    if (obvious.some((one) => one.test(`${Field}=${New}`))) return [];
    if (!/^volumes\..*\.type$/.test(Field) || New !== 'volume') return { Field, New };
    const source = Field.replace(/type$/, 'source');
    return definition.some((one) => one.Field === source) ? [] : { Field: source, New: '(anonymous volume)' };
  });
  const byGroup = Map.groupBy(settings, ({ Field }) => groups.findLast(([, prefix]) => prefix.test(Field))?.[0] ?? '');
  return (
    <div class="definition">
      {groups
        .filter(([title]) => byGroup.has(title))
        .map(([title, prefix]) => (
          <Section key={title} title={title}>
            <dl>
              {byGroup.get(title)?.map(({ Field, New }) => (
                <div key={Field + New}>
                  <dt>{Field.replace(prefix, '').replace(/^(\/.*)\.source$/, '$1')}</dt>
                  <dd>{New}</dd>
                </div>
              ))}
            </dl>
          </Section>
        ))}
    </div>
  );
}

function levelOf(outcome: string): Level {
  if (/applied|succeeded/.test(outcome)) return 'ok';
  if (/updating|running/.test(outcome)) return 'busy';
  return /failed|paused|rolled/.test(outcome) ? 'critical' : 'idle';
}

export function Revisions({
  service: { id, name },
  revisions,
}: { service: ServiceRow } & Pick<ServiceDetails, 'revisions'>) {
  return (
    <Table
      label="Revisions"
      rows={revisions.map((revision, at) => ({ ...revision, id: `${revision.number}`, isCurrent: at === 0 }))}
      columns={{
        Revision: ({ number, isCurrent }) => `${number}${isCurrent ? ' (current)' : ''}`,
        Outcome: ({ outcome }) => ({ text: outcome, level: levelOf(outcome) }),
        Changes: ({ changes }) => ({ text: changes.join(), view: <code class="lines">{changes.join('\n')}</code> }),
        ...(revisions.some(({ commit }) => commit !== '') && { Commit: ({ commit }: { commit: string }) => commit }),
        By: ({ by }) => by,
        Since: ({ since }) => ({ text: '', at: since }),
      }}
      action={({ id: value, isCurrent }) =>
        !isCurrent && <Action kind="revision" target={{ id, name: `${name} to revision ${value}` }} field={{ value }} />
      }
    />
  );
}

export function Runs({ schedule }: { schedule: ApiSchedule }) {
  return (
    <Section title="Runs">
      <Table
        label="Runs"
        rows={schedule.Runs.map((run) => ({ ...run, ...runTexts(run, clock.now()), id: `${run.Iteration}` }))}
        columns={{
          Run: ({ id }) => id,
          Outcome: ({ outcome, Outcome }) => ({ text: outcome, level: levelOf(Outcome) }),
          Due: ({ due }) => due,
          Started: ({ StartedAt }) => ({ text: '', at: Date.parse(StartedAt) }),
          Duration: ({ duration, spanMs }) => ({ text: duration, order: spanMs }),
          'Exit code': ({ ExitCode = '' }) => `${ExitCode}`,
        }}
      />
    </Section>
  );
}
