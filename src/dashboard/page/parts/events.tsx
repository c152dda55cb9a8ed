import { useEffect, useState } from 'preact/hooks';
import type { ApiEvent } from '../../../model/messages/api-types.ts';
import { hiddenValue } from '../../../model/values/hidden.ts';
import { describeEvent, mentions, nameSubject } from '../../../presentation/event-text.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import type { Selection, Values } from '../../protocol.ts';
import { follow } from '../api.ts';
import { clock } from '../clock.ts';
import { linkTo, timeText } from '../format.ts';
import { typingMs, useFeed, useFilter } from '../hooks.ts';
import { Badge, CallError, Empty, Filter } from './basics.tsx';
import { ValuesButton } from './values.tsx';

const dayFormat = new Intl.DateTimeFormat('en', { weekday: 'long', month: 'long', day: 'numeric' });

/**
 * Shows what happened and who caused it, newest first. Only a task's timeline is shown oldest
 * first.
 */
export function Events({ state, selection, latest }: { state: ClusterState; selection: Selection; latest?: number }) {
  const [values, setValues] = useState<Values>('hidden');
  const { items, error } = useFeed('events', { ...selection, values }, timeOf);
  const [filter, setFilter] = useFilter();
  const search = useSearch({ ...selection, values, text: filter.trim() }, items.at(-1));
  const matching = [
    ...search.found,
    ...items.filter((event) => timeOf(event) > search.until && mentions(event, filter)),
  ];
  const isTimeline = selection.task !== undefined;
  const rows = (isTimeline ? matching : matching.toReversed()).slice(0, latest);
  const hasValues = values === 'shown' || rows.some((event) => event.Action?.endsWith(hiddenValue));
  return (
    <>
      {!isTimeline && latest === undefined && (
        <div class="toolbar">
          <Filter label="Filter events" value={filter} onChange={setFilter} />
          <span class="muted" role="status">
            {search.isRunning && 'Searching earlier events…'}
          </span>
        </div>
      )}
      <CallError text={error || search.error} />
      {hasValues && <ValuesButton values={values} onChange={setValues} />}
      {/* A stream never says that it has no more events, so an empty list may still fill. */}
      {rows.length === 0 && error === '' && !search.isRunning && (
        <Empty>{items.length === 0 ? 'Waiting for events…' : 'No event matches the filter.'}</Empty>
      )}
      {[...Map.groupBy(rows, (event) => dayFormat.format(timeOf(event)))].map(([day, ofDay]) => (
        <div key={day} class="events">
          <p class="muted">{day}</p>
          <ol aria-label={day}>
            {ofDay.map((event) => (
              <li key={event.key}>
                <span class="muted">{timeText(timeOf(event))}</span>
                {!isTimeline && (
                  <span class="subject">
                    <Subject state={state} event={event} /> <span class="muted">{event.Type}</span>
                  </span>
                )}
                <Badge status={describeEvent(event)} />
                <span class="muted">{event.Actor?.Attributes?.['by']}</span>
              </li>
            ))}
          </ol>
        </div>
      ))}
    </>
  );
}

interface Search {
  readonly found: readonly (ApiEvent & { readonly key: number })[];
  /** The search covers the events up to this time, and the live list has the later ones. */
  readonly until: number;
  readonly isRunning: boolean;
  readonly error?: string;
}

/** Searches all events that the manager has, up to the one that is `newest` at the start. */
function useSearch(params: Selection & { values: Values; text: string }, newest: ApiEvent | undefined): Search {
  const key = params.text === '' || newest === undefined ? undefined : JSON.stringify(params);
  const none = { found: [], until: 0, isRunning: false };
  const [answer, setAnswer] = useState<Search & { key: string }>();
  useEffect(() => {
    if (key === undefined || newest === undefined) return undefined;
    const until = timeOf(newest);
    const query = { ...params, until: (until / 1000).toFixed(3) };
    let cancel = clock.timer(typingMs, () => {
      cancel = follow('foundEvents', query, {
        // The live list counts its keys upwards from 0.
        onItem: (all) => setAnswer({ ...none, key, until, found: all.map((one, at) => ({ ...one, key: -1 - at })) }),
        onError: (error) => setAnswer({ ...none, key, error }),
      });
    });
    return () => {
      cancel();
      setAnswer(undefined);
    };
  }, [key]);
  return answer !== undefined && answer.key === key ? answer : { ...none, isRunning: key !== undefined };
}

function Subject({ state, event }: { state: ClusterState; event: ApiEvent }) {
  const [{ Actor }, name] = [event, nameSubject(event)];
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
  return Math.round(timeNano / 1e6);
}
