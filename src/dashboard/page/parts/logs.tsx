import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { taskName } from '../../../presentation/select.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import type { Calls, LogLine, Selection } from '../../protocol.ts';
import { clock } from '../clock.ts';
import { formatMoment, timeText } from '../format.ts';
import { useCall, useFeed } from '../hooks.ts';
import { CallError, Filter, matches, Problem } from './basics.tsx';

interface Props {
  state: ClusterState;
  selection: Selection;
}

/** A period from one midnight to another, each given in days from today. */
type Days = readonly [from: number, to: number];

const periods: Readonly<Record<string, Days>> = { Today: [0, 1], Yesterday: [-1, 0], 'Last 7 days': [-7, 1] };

export function Logs(props: Props) {
  const [period, setPeriod] = useState('Live');
  const [filter, setFilter] = useState('');
  const days = periods[period];
  return (
    <div class="toolbar log-view">
      <select aria-label="Period" value={period} onChange={(event) => setPeriod(event.currentTarget.value)}>
        {['Live', ...Object.keys(periods)].map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
      {days === undefined ? (
        <LiveLogs filter={filter} onFilter={setFilter} onSearch={() => setPeriod('Last 7 days')} {...props} />
      ) : (
        <LogSearch key={period} days={days} text={filter} {...props} />
      )}
    </div>
  );
}

interface LiveProps extends Props {
  filter: string;
  onFilter(text: string): void;
  /** Leaves the live view for a search of the earlier lines. */
  onSearch(): void;
}

/**
 * Shows the log and follows its end. Scrolling up pauses the view, so that lines stay in place
 * while somebody reads them.
 */
function LiveLogs({ state, selection, filter, onFilter, onSearch }: LiveProps) {
  const { items, error } = useFeed('logs', selection, ({ at }) => at);
  const [paused, setPaused] = useState<{ items: typeof items; endsAtBottom: boolean }>();
  const box = useRef<HTMLDivElement>(null);
  const lines = (paused?.items ?? items).filter(({ text, taskId }) => matches(filter, text, nameTask(state, taskId)));
  useLayoutEffect(() => {
    if (paused === undefined) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [items, paused, filter]);
  const onScroll = ({ scrollHeight, scrollTop, clientHeight }: Element): void => {
    if (scrollHeight - scrollTop - clientHeight >= 8) setPaused(paused ?? { items, endsAtBottom: true });
    else if (paused?.endsAtBottom) setPaused(undefined);
  };
  // Fewer lines move the view to its bottom, which must not end a pause.
  const onChange = (text: string): void => {
    setPaused(paused && { ...paused, endsAtBottom: false });
    onFilter(text);
  };
  return (
    <>
      <Filter label="Filter lines" value={filter} onChange={onChange} />
      <button type="button" onClick={() => setPaused(paused ? undefined : { items, endsAtBottom: false })}>
        {paused ? 'Follow' : 'Pause'}
      </button>
      <span class="muted">Only the newest lines of each task are loaded.</span>
      <button type="button" onClick={onSearch}>
        Search earlier lines
      </button>
      <CallError text={error} />
      <div
        class="logs"
        ref={box}
        role="log"
        aria-label="Logs"
        aria-live="off"
        tabIndex={0}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        {drawLines({ state, selection }, lines, timeText)}
        {lines.length === 0 && (
          <span class="muted">{items.length === 0 ? 'No output yet.' : 'No loaded line matches.'}</span>
        )}
      </div>
    </>
  );
}

/**
 * Shows the form that searches past logs. It asks only when the form is sent, since each search
 * makes the nodes read their files.
 */
function LogSearch({ days: [from, to], text, ...props }: Props & { days: Days; text: string }) {
  const [typed, setTyped] = useState({ since: formatMidnight(from), until: formatMidnight(to), text });
  const [asked, setAsked] = useState({ ...typed, number: 0 });
  const toSeconds = (time: string): string => `${Math.max(1, Date.parse(time) / 1000)}`;
  const params = { ...props.selection, since: toSeconds(asked.since), until: toSeconds(asked.until), text: asked.text };
  const submit = (event: Event): void => {
    event.preventDefault();
    setAsked({ ...typed, number: asked.number + 1 });
  };
  const drawTime = (label: string, key: 'since' | 'until', min?: string) => (
    <label>
      <span class="muted">{label}</span>
      <input
        type="datetime-local"
        required
        min={min}
        value={typed[key]}
        onInput={(event) => setTyped({ ...typed, [key]: event.currentTarget.value })}
      />
    </label>
  );
  return (
    <>
      <form onSubmit={submit}>
        {drawTime('From', 'since')}
        {drawTime('Until', 'until', typed.since)}
        <Filter label="Lines that contain" value={typed.text} onChange={(text) => setTyped({ ...typed, text })} />
        <button type="submit">Show</button>
      </form>
      <FoundLines key={asked.number} params={params} {...props} />
    </>
  );
}

function FoundLines({ params, ...props }: Props & { params: Calls['pastLogs']['params'] }) {
  const { data, error } = useCall('pastLogs', params, '');
  const lines = (data?.lines ?? []).map((line, key) => ({ ...line, key }));
  return (
    <>
      <Problem text={error} />
      <div class="logs" role="log" aria-label="Logs" aria-live="off" tabIndex={0}>
        {data?.warnings.map((text) => (
          <Problem key={text} text={text} />
        ))}
        {drawLines(props, lines, formatMoment)}
        {lines.length === 0 && !error && <span class="muted">{data ? 'No line was found.' : 'Searching…'}</span>}
      </div>
    </>
  );
}

function drawLines(
  { state, selection }: Props,
  lines: readonly (LogLine & { readonly key: number })[],
  formatTime: (at: number) => string,
): ComponentChildren {
  const nameChars = Math.max(...lines.map(({ taskId }) => nameTask(state, taskId).length));
  return lines.map(({ key, at, taskId, text }) => (
    <div key={key}>
      <span class="muted">
        {formatTime(at)} {selection.service && nameTask(state, taskId).padEnd(nameChars + 1)}
      </span>
      <span>{text}</span>
    </div>
  ));
}

function nameTask(state: ClusterState, id: string): string {
  const task = state.tasks.get(id);
  return task === undefined ? id.slice(0, 12) : taskName(state, task);
}

/**
 * Formats a day's midnight as the value of a `datetime-local` field. It counts calendar days,
 * because not every day has 24 hours.
 */
function formatMidnight(daysFromToday: number): string {
  const day = new Date(clock.now());
  return `${formatMoment(day.setDate(day.getDate() + daysFromToday)).slice(0, 10)}T00:00`;
}
