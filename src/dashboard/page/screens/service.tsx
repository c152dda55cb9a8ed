import { asSentence } from '../../../lib/text.ts';
import { capitalized, replicasText, serviceStatus } from '../../../live/health.ts';
import { groupBy, hasEnded, hasFailed } from '../../../live/select.ts';
import type { ClusterState, ServiceRow, TaskRow } from '../../../live/state.ts';
import type { ServiceExplanation } from '../../../model/messages/explain.ts';
import type { ServiceDetails } from '../../protocol.ts';
import { linkTo } from '../format.ts';
import { useCall, useUsage } from '../hooks.ts';
import { Action } from '../parts/action.tsx';
import { Ago, Facts, Header, Problem, Section, Table, Tabs } from '../parts/basics.tsx';
import { Events } from '../parts/events.tsx';
import { Logs } from '../parts/logs.tsx';
import { Failure, TaskTable, Waiting } from '../parts/tasks.tsx';
import { Usage } from '../parts/usage.tsx';

interface Props {
  state: ClusterState;
  service: ServiceRow;
}

const cardsMax = 3;

export function ServiceScreen({ state, service, tab }: Props & { tab: string }) {
  const { id, name, mode, stack, image } = service;
  return (
    <>
      <Header title={name} parent={<a href="#/services">Services</a>} status={serviceStatus(service)}>
        {mode === 'replicated' && (
          <Action kind="scale" target={service} field={{ label: 'Replicas', value: `${service.desired}` }} />
        )}
        <Action kind="image" target={service} field={{ label: 'Image', value: image }} />
        <Action kind="restart" target={service} />
        {service.canRollBack && <Action kind="rollback" target={service} />}
      </Header>
      <Facts
        facts={{
          [mode === 'job' ? 'Completed' : 'Running']: replicasText(service),
          Image: image,
          Mode: capitalized(mode),
          Ports: service.ports.join(', '),
          Stack: stack && <a href={linkTo('stack', stack)}>{stack}</a>,
        }}
      />
      <Tabs base={linkTo('service', id)} others={['logs', 'activity']} current={tab} />
      {tab === '' && <Summary state={state} service={service} />}
      {tab === 'logs' && <Logs state={state} selection={{ service: id }} />}
      {tab === 'activity' && <Events state={state} selection={{ service: id }} />}
    </>
  );
}

function Summary({ state, service }: Props) {
  const tasks = [...state.tasks.values()].filter(({ serviceId }) => serviceId === service.id);
  const { data, error } = useCall('service', { id: service.id }, JSON.stringify([service, tasks, state.error]));
  const usage = useUsage({ service: service.id });
  const failures = tasks.filter(hasFailed).sort((a, b) => b.since - a.since);
  const kinds = [...groupBy(failures, (task) => task.error).values()].slice(0, cardsMax);
  return (
    <>
      <Problem text={state.error === '' ? error : ''} />
      {data && <Rollout service={service} upToDate={data.upToDate} />}
      {data && <Pending state={state} explanation={data.explanation} />}
      {failures.length > 0 && (
        <Section
          title="Failures"
          note={failures.length > kinds.length && `${failures.length} recent, the latest of each kind`}
        >
          {kinds.map(([task]) => task && <LatestFailure key={task.error} state={state} task={task} />)}
        </Section>
      )}
      <Usage usage={usage} />
      <Section title="Tasks">
        <TaskTable
          state={state}
          tasks={tasks.filter((task) => service.mode === 'job' || !hasEnded(task))}
          usage={usage.data}
        />
      </Section>
      {data && data.revisions.length > 1 && <Revisions revisions={data.revisions} />}
    </>
  );
}

function Rollout({ service: { update, desired }, upToDate }: { service: ServiceRow; upToDate: number }) {
  if (update === undefined || update.state === 'completed') return null;
  const done = Math.min(upToDate, desired);
  return (
    <Section title="Rollout" note={<Ago at={update.at} />}>
      <div class="card prose">
        <p class="spread">
          {capitalized(update.message)}
          <span class="muted nowrap">
            {done} of {desired} up to date
          </span>
        </p>
        {update.state !== 'rollback_completed' && (
          <span
            class="bar used"
            role="progressbar"
            aria-label="Tasks up to date"
            aria-valuenow={done}
            aria-valuemax={desired}
          >
            <span style={{ width: `${(100 * done) / desired}%` }} />
          </span>
        )}
      </div>
    </Section>
  );
}

function Pending({
  state,
  explanation: { Findings, Tasks },
}: {
  state: ClusterState;
  explanation: ServiceExplanation;
}) {
  const findings = Findings.filter((text) => !text.startsWith('update ')); // the rollout shows these
  const waiting = Tasks.filter(({ ID, WaitsFor }) => {
    const task = state.tasks.get(ID);
    return WaitsFor !== '' && task !== undefined && !hasEnded(task);
  });
  if (findings.length + waiting.length === 0) return null;
  return (
    <Section title="Pending">
      {findings.map((text) => (
        <p key={text} class="notice warning">
          {asSentence(text)}
        </p>
      ))}
      {[...groupBy(waiting, ({ WaitsFor }) => WaitsFor)].slice(0, cardsMax).map(([reason, tasks]) => (
        <Waiting key={reason} tasks={tasks} />
      ))}
    </Section>
  );
}

function LatestFailure({ state, task }: { state: ClusterState; task: TaskRow }) {
  return <Failure state={state} task={task} details={useCall('task', { id: task.id }, task).data} />;
}

function Revisions({ revisions }: Pick<ServiceDetails, 'revisions'>) {
  return (
    <Section title="Revisions">
      <Table
        label="Revisions"
        rows={revisions.map((revision, at) => ({ ...revision, id: `${revision.number}`, isCurrent: at === 0 }))}
        columns={{
          Revision: ({ id, isCurrent }) => (
            <>
              {id} <span class="muted">{isCurrent && 'current'}</span>
            </>
          ),
          Image: ({ image }) => <span class="wrap">{image}</span>,
          Since: ({ since }) => <Ago at={since} />,
        }}
      />
    </Section>
  );
}
