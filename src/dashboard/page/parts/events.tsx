import { useState } from 'preact/hooks';
import type { ApiEvent } from '../../../model/messages/api-types.ts';
import { hiddenValue } from '../../../model/values/hidden.ts';
import { describeEvent } from '../../../presentation/event-text.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import type { Selection, Values } from '../../protocol.ts';
import { linkTo, timeText } from '../format.ts';
import { useFeed } from '../hooks.ts';
import { Badge, Empty, Filter, matches, Problem } from './basics.tsx';
import { ValuesButton } from './values.tsx';

const dayFormat = new Intl.DateTimeFormat('en', { weekday: 'long', month: 'long', day: 'numeric' });

/**
 * Shows what happened and who caused it, newest first. Only a task's timeline is shown oldest
 * first.
 */
export function Events({ state, selection, latest }: { state: ClusterState; selection: Selection; latest?: number }) {
  const [values, setValues] = useState<Values>('hidden');
  const { items, error } = useFeed('events', { ...selection, values }, timeOf);
  const [filter, setFilter] = useState('');
  const isTimeline = selection.task !== undefined;
  const rows = (isTimeline ? items : items.toReversed())
    .map((event) => {
      const { name = '', by = '' } = event.Actor?.Attributes ?? {};
      // Docker names every cluster "default".
      const shown = event.Type === 'cluster' ? '' : name.replace(/\.\w{25}$/, '');
      return { event, by, name: shown, status: describeEvent(event) };
    })
    .filter(({ event, name, by, status }) => matches(filter, name, by, status.text, event.Type ?? ''))
    .slice(0, latest);
  const hasValues = values === 'shown' || rows.some(({ event }) => event.Action?.endsWith(hiddenValue));
  return (
    <>
      {!isTimeline && latest === undefined && (
        <div class="toolbar">
          <Filter label="Filter events" value={filter} onChange={setFilter} />
        </div>
      )}
      <Problem text={error} />
      {hasValues && <ValuesButton values={values} onChange={setValues} />}
      {/* A stream never says that it has no more events, so an empty list may still fill. */}
      {rows.length === 0 && error === '' && (
        <Empty>{items.length === 0 ? 'Waiting for events…' : 'No event matches the filter.'}</Empty>
      )}
      {[...Map.groupBy(rows, ({ event }) => dayFormat.format(timeOf(event)))].map(([day, ofDay]) => (
        <div key={day} class="events">
          <p class="muted">{day}</p>
          <ol aria-label={day}>
            {ofDay.map(({ event, name, by, status }) => (
              <li key={event.key}>
                <span class="muted">{timeText(timeOf(event))}</span>
                {!isTimeline && (
                  <span class="subject">
                    <Subject state={state} event={event} name={name} /> <span class="muted">{event.Type}</span>
                  </span>
                )}
                <Badge status={status} />
                <span class="muted">{by}</span>
              </li>
            ))}
          </ol>
        </div>
      ))}
    </>
  );
}

function Subject({ state, event: { Actor }, name }: { state: ClusterState; event: ApiEvent; name: string }) {
  const id = Actor?.Attributes?.['task.id'] ?? Actor?.ID ?? '';
  const kind = (['service', 'node', 'task'] as const).find((one) => state[`${one}s`].has(id));
  return kind === undefined ? (
    <strong>{name}</strong>
  ) : (
    <a class="name" href={linkTo(kind, id)}>
      {name || state.nodes.get(id)?.name}
    </a>
  );
}

function timeOf({ timeNano = 0 }: ApiEvent): number {
  return timeNano / 1e6;
}
