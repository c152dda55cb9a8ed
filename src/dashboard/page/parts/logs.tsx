import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { taskName } from '../../../live/select.ts';
import type { ClusterState } from '../../../live/state.ts';
import type { Selection } from '../../protocol.ts';
import { timeText } from '../format.ts';
import { useFeed } from '../hooks.ts';
import { Filter, matches, Problem } from './basics.tsx';

/** Follows the end. Scrolling up pauses it, so that lines stay while somebody reads them. */
export function Logs({ state, selection }: { state: ClusterState; selection: Selection }) {
  const { items, error } = useFeed('logs', selection, ({ at }) => at);
  const [filter, setFilter] = useState('');
  const [paused, setPaused] = useState<typeof items>();
  const box = useRef<HTMLDivElement>(null);
  const nameOf = (id: string) => {
    const task = state.tasks.get(id);
    return task === undefined ? id.slice(0, 12) : taskName(state, task);
  };
  const lines = (paused ?? items).filter(({ text, taskId }) => matches(filter, text, nameOf(taskId)));
  const nameChars = Math.max(...lines.map(({ taskId }) => nameOf(taskId).length));
  useLayoutEffect(() => {
    if (paused === undefined) box.current?.scrollTo(0, box.current.scrollHeight);
  }, [items, paused, filter]);
  const onScroll = ({ scrollHeight, scrollTop, clientHeight }: Element) =>
    setPaused(scrollHeight - scrollTop - clientHeight < 8 ? undefined : (paused ?? items));
  return (
    <>
      <div class="toolbar">
        <Filter label="Filter lines" value={filter} onChange={setFilter} />
        <button type="button" onClick={() => setPaused(paused ? undefined : items)}>
          {paused ? 'Follow' : 'Pause'}
        </button>
      </div>
      <Problem text={error} />
      <div
        class="logs"
        ref={box}
        role="log"
        aria-label="Logs"
        aria-live="off"
        tabIndex={0}
        onScroll={(event) => onScroll(event.currentTarget)}
      >
        {lines.map(({ key, at, taskId, text }) => (
          <div key={key}>
            <span class="muted">
              {timeText(at)} {selection.service && nameOf(taskId).padEnd(nameChars + 1)}
            </span>
            <span>{text}</span>
          </div>
        ))}
        {lines.length === 0 && <span class="muted">{items.length === 0 ? 'No output yet.' : 'No line matches.'}</span>}
      </div>
    </>
  );
}
