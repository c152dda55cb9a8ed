import { useState } from 'preact/hooks';
import { capitalize } from '../../../lib/text.ts';
import type { ServiceExplanation } from '../../../model/messages/explain.ts';
import { isTrouble, replicasText, serviceStatus } from '../../../presentation/health.ts';
import { scheduleText } from '../../../presentation/schedule.ts';
import { describeImages, hasEnded, hasFailed } from '../../../presentation/select.ts';
import type { ClusterState, ServiceRow, TaskRow } from '../../../presentation/state.ts';
import type { ServiceDetails, Values } from '../../protocol.ts';
import { clock } from '../clock.ts';
import { linkTo } from '../format.ts';
import { useAbout, useCall, useUsage } from '../hooks.ts';
import { Action } from '../parts/action.tsx';
import { Ago, CallError, Facts, Header, pickTab, Section, Site, Tabs } from '../parts/basics.tsx';
import { Definition, Revisions, Runs } from '../parts/definition.tsx';
import { Events } from '../parts/events.tsx';
import { Logs } from '../parts/logs.tsx';
import { omitStops, ProblemList } from '../parts/problems.tsx';
import { Failure, TaskTable, Waiting } from '../parts/tasks.tsx';
import { Usage } from '../parts/usage.tsx';
import { ValuesButton } from '../parts/values.tsx';

interface Props {
  state: ClusterState;
  service: ServiceRow;
}

const tabs = ['definition', 'revisions', 'logs', 'activity'];
const cardsMax = 3;
/**
 * How long a failure counts as recent. A service that crashes now and then looks healthy in
 * between.
 */
const recentMs = 10 * 60_000;

export function ServiceScreen({ state, service, tab: asked }: Props & { tab: string }) {
  const tab = pickTab(tabs, asked);
  const { id, name, mode, stack, image, schedule, stopped, next } = service;
  const tasks = [...state.tasks.values()].filter(({ serviceId }) => serviceId === id);
  const images = describeImages(service, tasks);
  const [values, setValues] = useState<Values>('hidden');
  const { data, error } = useCall('service', { id, values }, JSON.stringify([service, tasks, state.error]));
  const routes = useAbout()?.routes.filter(({ ServiceID }) => ServiceID === id) ?? [];
  return (
    <>
      <Header title={name} parent={<a href="#/services">Services</a>} status={serviceStatus(service)}>
        {mode === 'replicated' && !stopped && (
          <Action kind="scale" target={service} field={{ label: 'Replicas', value: `${service.desired}` }} />
        )}
        <Action kind="image" target={service} field={{ label: 'Image', value: image }} />
        {!stopped && <Action kind={mode === 'job' ? 'run' : 'restart'} target={service} />}
        {data?.canRollBack && <Action kind="rollback" target={service} />}
        <Action kind={stopped ? 'start' : 'stop'} target={service} />
      </Header>
      <Facts
        facts={{
          [mode === 'job' ? 'Completed' : 'Running']: !schedule && replicasText(service),
          Schedule: schedule && scheduleText(schedule, clock.now()),
          Image: images,
          'New image': !images.split(', ').includes(image) && image,
          [next?.hasFailed ? 'Dropped image' : 'Next image']: next !== undefined && next.image !== image && next.image,
          Mode: capitalize(mode),
          Routes: routes.length > 0 && routes.map(({ URL }) => <Site key={URL} url={URL} />),
          Ports: service.ports.join(', '),
          Stack: stack && <a href={linkTo('stack', stack)}>{stack}</a>,
        }}
      />
      <Tabs base={linkTo('service', id)} others={tabs} current={tab} />
      <CallError text={error} />
      {tab === '' && <Summary state={state} service={service} tasks={tasks} data={data} />}
      {['definition', 'revisions'].includes(tab) && <ValuesButton values={values} onChange={setValues} />}
      {tab === 'definition' && data && <Definition definition={data.definition} />}
      {tab === 'revisions' && data && <Revisions service={service} revisions={data.revisions} />}
      {tab === 'logs' && <Logs state={state} selection={{ service: id }} />}
      {tab === 'activity' && <Events state={state} selection={{ service: id }} />}
    </>
  );
}

function Summary({ state, service, tasks, data }: Props & { tasks: TaskRow[]; data: ServiceDetails | undefined }) {
  const usage = useUsage({ service: service.id });
  // In a failing site, a task that ended with 0 counts as a failure too, because a supervisor ends
  // with 0 when its server dies.
  const isFailingSite = service.problems.some(
    ({ code, level }) => ['site-down', 'keeps-ending'].includes(code) && level !== 'advice',
  );
  const failures = tasks
    .filter((task) => hasFailed(task) || (isFailingSite && task.state === 'complete'))
    .sort((a, b) => b.since - a.since);
  const matters = ({ id, since }: TaskRow) =>
    data?.currentTaskIds.includes(id) && (isTrouble(serviceStatus(service)) || clock.now() - since < recentMs);
  return (
    <>
      <ProblemList problems={omitStops(service.problems)} />
      <Failures title="Failures" state={state} failures={failures.filter(matters)} />
      {service.next?.hasFailed === false && (
        <Section title="Next update">
          <p class="card prose">It waits: {service.next.message}.</p>
        </Section>
      )}
      {data && <Rollout service={service} upToDate={data.upToDate} />}
      {data && <Pending state={state} explanation={data.explanation} />}
      {service.schedule && <Runs schedule={service.schedule} />}
      <Usage usage={usage} />
      <Section title="Tasks">
        <TaskTable
          state={state}
          tasks={tasks.filter((task) => service.mode === 'job' || !hasEnded(task))}
          usage={usage.data}
        />
      </Section>
      {data && <Failures title="Earlier failures" state={state} failures={failures.filter((task) => !matters(task))} />}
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
          {capitalize(update.message)}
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

function Pending({ state, explanation: { Tasks } }: { state: ClusterState; explanation: ServiceExplanation }) {
  const waiting = Tasks.filter(({ ID, WaitsFor }) => {
    const task = state.tasks.get(ID);
    return WaitsFor !== '' && task !== undefined && !hasEnded(task);
  });
  if (waiting.length === 0) return null;
  return (
    <Section title="Pending">
      {[...Map.groupBy(waiting, ({ WaitsFor }) => WaitsFor)].slice(0, cardsMax).map(([reason, tasks]) => (
        <Waiting key={reason} tasks={tasks} />
      ))}
    </Section>
  );
}

function LatestFailure({ state, task }: { state: ClusterState; task: TaskRow }) {
  return <Failure state={state} task={task} details={useCall('task', { id: task.id }, task).data} />;
}

function Failures({ title, state, failures }: { title: string; state: ClusterState; failures: readonly TaskRow[] }) {
  const kinds = [...Map.groupBy(failures, (task) => task.error).values()].slice(0, cardsMax);
  if (kinds.length === 0) return null;
  return (
    <Section title={title} note={failures.length > kinds.length && `${failures.length}, the latest of each kind`}>
      {kinds.map(([task]) => task && <LatestFailure key={task.error} state={state} task={task} />)}
    </Section>
  );
}
