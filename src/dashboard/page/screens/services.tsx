/** Lists of services: all of them, and by stack. */
import { useState } from 'preact/hooks';
import { type Level, replicasText, type Status, serviceStatus } from '../../../live/health.ts';
import { groupBy, sortedByName } from '../../../live/select.ts';
import type { ClusterState, ServiceRow } from '../../../live/state.ts';
import { linkTo } from '../format.ts';
import { useUsage } from '../hooks.ts';
import { Badge, Empty, Filter, Header, matches, Table } from '../parts/basics.tsx';
import { usageColumns } from '../parts/tasks.tsx';

export function ServicesScreen({ state }: { state: ClusterState }) {
  const [filter, setFilter] = useState('');
  const services = [...state.services.values()].filter((one) =>
    matches(filter, one.name, one.image, serviceStatus(one).text),
  );
  return (
    <>
      <Header title="Services">
        <Filter label="Filter services" value={filter} onChange={setFilter} />
      </Header>
      <ServiceTable services={services} />
    </>
  );
}

export function StacksScreen({ state }: { state: ClusterState }) {
  const groups = [...groupBy(state.services.values(), ({ stack }) => stack)].filter(([name]) => name !== '');
  const stacks = sortedByName(groups.map(([name, services]) => ({ id: name, name, services })));
  return (
    <>
      <Header title="Stacks" />
      {stacks.length === 0 ? (
        <Empty>
          No stacks. Deploy one with <code>tscluster stack deploy</code>
        </Empty>
      ) : (
        <Table
          label="Stacks"
          rows={stacks}
          columns={{
            Stack: ({ name }) => (
              <a class="name" href={linkTo('stack', name)}>
                {name}
              </a>
            ),
            Status: ({ services }) => <Badge status={stackStatus(services)} />,
            Tasks: ({ services }) => `${sum(services, 'running')}/${sum(services, 'desired')}`,
            Services: ({ name, services }) => (
              <span class="muted wrap">
                {sortedByName(services)
                  .map((one) => one.name.replace(`${name}_`, ''))
                  .join(', ')}
              </span>
            ),
          }}
        />
      )}
    </>
  );
}

/** `id`: the stack's name as it stands in the URL. */
export function StackScreen({ state, id }: { state: ClusterState; id: string }) {
  const services = [...state.services.values()].filter(({ stack }) => encodeURIComponent(stack) === id);
  return (
    <>
      <Header title={services[0]?.stack ?? id} parent={<a href="#/stacks">Stacks</a>} status={stackStatus(services)} />
      <ServiceTable services={services} />
    </>
  );
}

function ServiceTable({ services }: { services: readonly ServiceRow[] }) {
  const usage = useUsage({});
  return (
    <Table
      label="Services"
      rows={sortedByName(services)}
      columns={{
        Service: ({ id, name }) => (
          <a class="name" href={linkTo('service', id)}>
            {name}
          </a>
        ),
        Status: (service) => <Badge status={serviceStatus(service)} />,
        Tasks: (service) => (
          <>
            {replicasText(service)} <span class="muted">{service.mode !== 'replicated' && service.mode}</span>
          </>
        ),
        ...usageColumns(usage.data?.services),
        Image: ({ image }) => <span class="muted wrap">{image}</span>,
        Ports: ({ ports }) => (
          <span class="muted wrap">
            {ports.slice(0, 3).join(', ')}
            {ports.length > 3 && ', …'}
          </span>
        ),
      }}
    />
  );
}

function sum(services: readonly ServiceRow[], key: 'running' | 'desired'): number {
  return services.reduce((total, service) => total + (service.mode === 'job' ? 0 : service[key]), 0);
}

const worstFirst: readonly Level[] = ['critical', 'warning', 'busy', 'ok', 'idle'];

function stackStatus(services: readonly ServiceRow[]): Status {
  const [worst] = services.map(serviceStatus).sort((a, b) => worstFirst.indexOf(a.level) - worstFirst.indexOf(b.level));
  if (worst?.level === 'critical' && sum(services, 'running') > 0) return { level: 'critical', text: 'Partly down' };
  return worst ?? { level: 'idle', text: 'Not deployed' };
}
