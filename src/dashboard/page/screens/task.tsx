import { capitalize } from '../../../lib/text.ts';
import { taskStatus } from '../../../presentation/health.ts';
import { hasEnded, hasFailed, taskName } from '../../../presentation/select.ts';
import type { ClusterState, TaskRow } from '../../../presentation/state.ts';
import type { TaskDetails } from '../../protocol.ts';
import { linkTo } from '../format.ts';
import { useAbout, useCall, useUsage } from '../hooks.ts';
import { Ago, CallError, Facts, Header, Link, pickTab, Section, Tabs } from '../parts/basics.tsx';
import { Events } from '../parts/events.tsx';
import { Logs } from '../parts/logs.tsx';
import { Shell } from '../parts/shell.tsx';
import { Failure, Waiting } from '../parts/tasks.tsx';
import { Usage } from '../parts/usage.tsx';

interface Props {
  state: ClusterState;
  task: TaskRow;
}

export function TaskScreen({ state, task, tab: asked }: Props & { tab: string }) {
  const { data, error } = useCall('task', { id: task.id }, JSON.stringify([task, state.error]));
  const canChange = useAbout()?.canChange;
  const tabs = canChange ? ['logs', 'shell'] : ['logs'];
  const tab = pickTab(tabs, asked);
  const node = state.nodes.get(task.nodeId);
  return (
    <>
      <Header
        title={taskName(state, task)}
        parent={<Link kind="service" to={state.services.get(task.serviceId)} />}
        status={taskStatus(task, state)}
      />
      <Facts
        facts={{
          Node: <Link kind="node" to={node} />,
          Created: <Ago at={task.createdAt} />,
          'Desired state': capitalize(task.desired),
          ID: task.id,
          Image: task.image,
          'Exit code': hasEnded(task) && data?.status.ContainerStatus?.ExitCode?.toString(),
        }}
      />
      <Tabs base={linkTo('task', task.id)} others={tabs} current={tab} />
      <CallError text={error} />
      {tab === '' && <Summary state={state} task={task} details={data} />}
      {tab === 'logs' && <Logs state={state} selection={{ task: task.id }} />}
      {/* The shell is only hidden, so that a look at the logs does not end it. */}
      <div hidden={tab !== 'shell'}>{canChange && <Shell task={task} />}</div>
    </>
  );
}

function Summary({ state, task, details }: Props & { details: TaskDetails | undefined }) {
  const usage = useUsage({ task: task.id });
  const explanation = details?.explanation;
  return (
    <>
      {hasFailed(task) && (
        <Section title="Failure">
          <Failure state={state} task={task} details={details} />
        </Section>
      )}
      {!hasEnded(task) && explanation?.WaitsFor && (
        <Section title="Pending">
          <Waiting tasks={[explanation]} withAdvice />
        </Section>
      )}
      <Usage usage={usage} />
      <Section title="Timeline">
        <Events state={state} selection={{ task: task.id }} />
      </Section>
      {explanation?.Placement && (
        <Section title="Why this node">
          <p class="muted">{capitalize(explanation.Placement)}.</p>
        </Section>
      )}
    </>
  );
}
