import { useState } from 'preact/hooks';
import { hasEnded, sortedByName, taskName } from '../../../presentation/select.ts';
import type { ClusterState } from '../../../presentation/state.ts';
import type { Calls } from '../../protocol.ts';
import { linkTo } from '../format.ts';
import { useCall } from '../hooks.ts';
import { Dialog, matches } from './basics.tsx';

const resultsMax = 10;

export function Search({ state, onClose }: { state: ClusterState; onClose(): void }) {
  const [{ text, selected }, setQuery] = useState({ text: '', selected: 0 });
  const results = find(state, useCall('names', {}, 0).data ?? [], text);
  const open = (at: number) => {
    if (results[at] === undefined) return;
    goTo(results[at].link);
    onClose();
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === 'Enter') open(selected);
    else if (step !== undefined)
      setQuery({ text, selected: Math.max(0, Math.min(results.length - 1, selected + step)) });
    else return;
    event.preventDefault();
  };
  return (
    <Dialog label="Search" onClose={onClose}>
      <div class="search">
        <input
          type="text"
          role="combobox"
          aria-label="Search"
          aria-expanded="true"
          aria-controls="results"
          aria-activedescendant={`result-${selected}`}
          placeholder="Go to a name, an address or a port…"
          value={text}
          onKeyDown={onKeyDown}
          onInput={(event) => setQuery({ text: event.currentTarget.value, selected: 0 })}
        />
        <div id="results" role="listbox" aria-label="Results">
          {results.map(({ link, name, kind }, at) => (
            <div key={link} id={`result-${at}`} role="option" aria-selected={at === selected} onClick={() => open(at)}>
              {name} <span class="muted">{kind}</span>
            </div>
          ))}
        </div>
        {results.length === 0 && (
          <p class="muted" role="status">
            Nothing has this name, image, port or id.
          </p>
        )}
      </div>
    </Dialog>
  );
}

/**
 * Opens a result. If its address is open already, the browser does nothing, although the list may
 * have another filter by now. That filter is then dropped.
 */
function goTo(link: string): void {
  if (location.hash === link) {
    history.replaceState(null, '');
    window.dispatchEvent(new PopStateEvent('popstate'));
  } else location.hash = link;
}

function find(state: ClusterState, names: Calls['names']['result'], text: string) {
  const among = (
    kind: Parameters<typeof linkTo>[0],
    rows: readonly { id: string; name: string; image?: string; ports?: readonly string[] }[],
  ) =>
    sortedByName(
      rows.filter(
        ({ id, name, image = '', ports = [] }) =>
          matches(text, name, image, ...ports) || (text.length > 5 && id.startsWith(text)),
      ),
    )
      .slice(0, resultsMax)
      .map(({ id, name }) => ({ kind, name, link: linkTo(kind, id) }));
  const services = [...state.services.values()];
  const stacks = [...new Set(services.flatMap(({ stack }) => stack || []))];
  const tasks = text === '' ? [] : [...state.tasks.values()].filter((task) => !hasEnded(task));
  const found = [
    ...among('service', services),
    ...among('node', [...state.nodes.values()]),
    ...among(
      'stack',
      stacks.map((name) => ({ id: name, name })),
    ),
    ...sortedByName(names.filter(({ name }) => matches(text, name))).map(({ kind, name }) => ({
      kind: kind.slice(0, -1),
      name,
      link: `#/${kind}/${encodeURIComponent(name)}`,
    })),
    ...among(
      'task',
      tasks.map((task) => ({ id: task.id, name: taskName(state, task) })),
    ),
  ];
  return found.sort((a, b) => Number(b.name === text) - Number(a.name === text)).slice(0, resultsMax);
}
