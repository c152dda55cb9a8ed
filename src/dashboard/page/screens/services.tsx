/** Lists of services: all of them, and by stack. */

import { groupBy } from '../../../lib/group-by.ts';
import { replicasText, type Status, serviceStatus, severity, troubleFirst } from '../../../live/health.ts';
import { scheduleText } from '../../../live/schedule.ts';
import { sortedByName } from '../../../live/select.ts';
import type { ClusterState, ServiceRow } from '../../../live/state.ts';
import { clock } from '../clock.ts';
import { useUsage } from '../hooks.ts';
import { Action } from '../parts/action.tsx';
import { Header } from '../parts/basics.tsx';
import { List, nameCell, Table } from '../parts/table.tsx';
import { usageColumns } from '../parts/tasks.tsx';

export function ServicesScreen({ state }: { state: ClusterState }) {
  return <List {...useServiceTable([...state.services.values()])} />;
}

export function StacksScreen({ state }: { state: ClusterState }) {
  const groups = [...groupBy(state.services.values(), ({ stack }) => stack)].filter(([name]) => name !== '');
  const stacks = sortedByName(groups.map(([name, services]) => ({ id: name, name, services })));
  return (
    <List
      label="Stacks"
      rows={troubleFirst(stacks, ({ services }) => stackStatus(services))}
      empty={
        <>
          No stacks. Deploy one with <code>tscluster stack deploy</code>
        </>
      }
      columns={{
        Stack: (stack) => nameCell('stack', stack),
        Status: ({ services }) => stackStatus(services),
        Tasks: ({ services }) => `${sum(services, 'running')}/${sum(services, 'desired')}`,
        Services: ({ name, services }) =>
          sortedByName(services)
            .map((one) => one.name.replace(`${name}_`, ''))
            .join(', '),
      }}
    />
  );
}

export function StackScreen({ state, name }: { state: ClusterState; name: string }) {
  const services = [...state.services.values()].filter(({ stack }) => stack === name);
  return (
    <>
      <Header title={name} parent={<a href="#/stacks">Stacks</a>} status={stackStatus(services)}>
        {services.some(({ stopped }) => stopped) && <Action kind="start-stack" target={{ id: name, name }} />}
        {services.some(({ stopped }) => !stopped) && <Action kind="stop-stack" target={{ id: name, name }} />}
      </Header>
      <Table {...useServiceTable(services)} />
    </>
  );
}

function useServiceTable(services: readonly ServiceRow[]): Parameters<typeof Table<ServiceRow>>[0] {
  return {
    label: 'Services',
    rows: troubleFirst(sortedByName(services), serviceStatus),
    columns: {
      Service: (service) => nameCell('service', service),
      Status: serviceStatus,
      Tasks: (one) =>
        one.schedule
          ? scheduleText(one.schedule, clock.now())
          : `${replicasText(one)}${one.mode === 'replicated' ? '' : ` ${one.mode}`}`,
      ...usageColumns(useUsage({}).data?.services),
      Image: ({ image }) => image,
      Ports: ({ ports }) => ({ text: ports.join(', '), view: ports.length > 3 ? `${ports[0]}, …` : undefined }),
    },
  };
}

function sum(services: readonly ServiceRow[], key: 'running' | 'desired'): number {
  return services.reduce((total, service) => total + (service.mode === 'job' ? 0 : service[key]), 0);
}

function stackStatus(services: readonly ServiceRow[]): Status {
  const [worst] = services.map(serviceStatus).sort((a, b) => severity[b.level] - severity[a.level]);
  if (worst?.level === 'critical' && sum(services, 'running') > 0) return { level: 'critical', text: 'Partly down' };
  if (worst?.level === 'ok' && services.some(({ stopped }) => stopped))
    return { level: 'idle', text: 'Partly stopped' };
  if (worst?.level === 'ok') return { level: 'ok', text: 'Running' };
  return worst ?? { level: 'idle', text: 'Not deployed' };
}
