/** Routes, volumes, images, networks, secrets and configs. The server makes their cells. */
import { useContext, useRef, useState } from 'preact/hooks';
import { capitalize } from '../../../lib/text.ts';
import { sortedByName, summarizeDiskUse } from '../../../presentation/select.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import type { Listing, ListKind } from '../../protocol.ts';
import { StaleContext, useAbout, useCall, useLastEvent, useTick } from '../hooks.ts';
import { Action } from '../parts/action.tsx';
import { CallError, Notes, Site } from '../parts/basics.tsx';
import { Restore } from '../parts/commands.tsx';
import { Requests } from '../parts/requests.tsx';
import { List } from '../parts/table.tsx';

type Row = Listing['rows'][number];

interface Props {
  kind: ListKind;
  filter: string;
  /** When this value changes, the list is read again. */
  revision?: string;
  notes?: Listing['notes'] | undefined;
  action?: Parameters<typeof List<Row>>[0]['action'];
}

export function ListScreen({ kind, filter, revision, notes, action }: Props) {
  // Volumes and images are read less often, because the nodes walk their disks for them.
  const tick = useTick(kind === 'volumes' || kind === 'images' ? 60_000 : 10_000);
  const { data: latest, error } = useCall('list', { kind }, `${tick} ${revision} ${useContext(StaleContext)}`);
  // The last rows stay while no manager answers, as those of services and nodes do.
  const last = useRef<Listing>(undefined);
  last.current = latest ?? last.current;
  const data = last.current;
  const rows = sortedByName(data?.rows ?? []);
  const columns = {
    Name: ({ name }: Row) => ({
      text: name,
      view: (
        <strong class="whole" tabIndex={-1}>
          {kind === 'routes' ? <Site url={name} /> : name}
        </strong>
      ),
    }),
    ...Object.fromEntries(Object.keys(rows[0]?.cells ?? {}).map((key) => [key, (row: Row) => row.cells[key] ?? ''])),
  };
  const empty = data ? undefined : error ? 'The list could not be read.' : 'Loading…';
  return (
    <List label={capitalize(kind)} rows={rows} columns={columns} filter={filter} action={action} empty={empty}>
      <CallError text={error} />
      <Notes notes={[...(notes ?? []), ...(data?.notes ?? [])]} />
    </List>
  );
}

export function RoutesScreen({ filter }: { filter: string }) {
  const routes = useAbout()?.routes ?? [];
  return (
    <>
      <ListScreen kind="routes" filter={filter} />
      {routes.length > 0 && <Requests />}
    </>
  );
}

export function VolumesScreen({ state, filter }: { state: ClusterState; filter: string }) {
  const [asked, setAsked] = useState(0);
  const notes = useCall('moves', { of: 'volumes' }, `${useTick(2_000)} ${asked}`).data;
  const lastEvent = useLastEvent(({ Type }) => Type === 'volume');
  const nodes = sortedByName(state.nodes.values()).filter(
    (one) => one.state === 'ready' && one.availability === 'active',
  );
  const action = ({ name, cells, canMove, canRestore }: Row) => {
    if (canRestore) return <Restore volume={name} />;
    const choices = nodes.flatMap((node) => (node.name === cells['Node'] ? [] : node.name));
    if (!canMove || choices.length === 0) return null;
    const field = { label: 'To node', value: '', choices };
    return <Action kind="move" target={{ id: name, name }} field={field} onDone={() => setAsked(asked + 1)} />;
  };
  return (
    <ListScreen
      kind="volumes"
      revision={`${asked} ${lastEvent} ${summarizeDiskUse(state)}`}
      filter={filter}
      notes={notes}
      action={action}
    />
  );
}
