/** The frame around every screen: navigation, keys, and the notice of a lost connection. */

import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { summarizeDiskUse } from '../../presentation/select.ts';
import type { ClusterState } from '../../presentation/state.ts';
import { type About, listKinds } from '../protocol.ts';
import { decoded } from './format.ts';
import { AboutContext, StaleContext, useCall, useCluster, useTick, useWindowEvent } from './hooks.ts';
import { Badge, Empty, Header } from './parts/basics.tsx';
import { Events } from './parts/events.tsx';
import { Search } from './parts/search.tsx';
import { BackupsScreen } from './screens/backups.tsx';
import { ListScreen, RoutesScreen, VolumesScreen } from './screens/lists.tsx';
import { NodeScreen, NodesScreen } from './screens/nodes.tsx';
import { Overview } from './screens/overview.tsx';
import { ServiceScreen } from './screens/service.tsx';
import { ServicesScreen, StackScreen, StacksScreen } from './screens/services.tsx';
import { TaskScreen } from './screens/task.tsx';

const sections = [
  { path: '', name: 'Overview', icon: 'M2.5 2.5h4v4h-4zM9.5 2.5h4v4h-4zM2.5 9.5h4v4h-4zM9.5 9.5h4v4h-4z' },
  { path: 'services', name: 'Services', icon: 'M8 2l5.5 3v6L8 14l-5.5-3V5zM2.5 5L8 8l5.5-3M8 8v6' },
  { path: 'nodes', name: 'Nodes', icon: 'M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5' },
  { path: 'stacks', name: 'Stacks', icon: 'M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3' },
  { path: 'activity', name: 'Activity', icon: 'M1.5 8h3l2-5 3 10 2-5h3' },
  { path: 'routes', name: 'Routes', icon: 'M8 2a6 6 0 100 12A6 6 0 008 2zM2 8h12M8 2c-3 3-3 9 0 12 3-3 3-9 0-12' },
  { path: 'volumes', name: 'Volumes', icon: 'M3 4c0-2.6 10-2.6 10 0S3 6.6 3 4v8c0 2.6 10 2.6 10 0V4' },
  { path: 'images', name: 'Images', icon: 'M2 3h12v3H2zM3 6v7.5h10V6M6.5 9h3' },
  { path: 'networks', name: 'Networks', icon: 'M6 2h4v3H6zM2 11h4v3H2zM10 11h4v3h-4zM8 5v3M4 11V8h8v3' },
  { path: 'secrets', name: 'Secrets', icon: 'M3.5 7h9v7h-9zM5.5 7V4.5a2.5 2.5 0 015 0V7' },
  { path: 'configs', name: 'Configs', icon: 'M3.5 2h6l3 3v9h-9zM6 8h4M6 11h4' },
  { path: 'backups', name: 'Backups', icon: 'M2.5 9a5.6 5.6 0 10.6-3.5M2.5 2.5v3.2h3.2M8 5.5v3l2 1' },
];

export function App() {
  const state = useCluster();
  const about = useLastAbout(state);
  const [hash, setHash] = useState(location.hash);
  const [searching, setSearching] = useState(false);
  const main = useRef<HTMLElement>(null);
  const [, section = '', id = '', tab = ''] = hash.split('/');
  useWindowEvent('hashchange', () => setHash(location.hash));
  useWindowEvent('keydown', (event: KeyboardEvent) => onKey(event, () => setSearching(true)));
  useLayoutEffect(() => {
    main.current?.focus();
    window.scrollTo(0, 0);
  }, [section, id]);
  return (
    <AboutContext.Provider value={about}>
      <nav class="sidebar" aria-label="Main">
        <span class="brand">
          <img src="/icon.svg" alt="" width="16" height="16" />
          tscluster
        </span>
        <button type="button" aria-label="Search" aria-keyshortcuts="/" onClick={() => setSearching(true)}>
          <Icon path="M7 2.5a4.5 4.5 0 100 9 4.5 4.5 0 000-9zM10.5 10.5l3 3" />
          <span>Search</span>
          <kbd>/</kbd>
        </button>
        {sections.map(({ path, name, icon }, at) => (
          <a
            key={path}
            href={`#/${path}`}
            aria-keyshortcuts={at < 9 ? `${at + 1}` : undefined}
            aria-current={path === (section === 'tasks' ? 'services' : section) && 'page'}
          >
            <Icon path={icon} />
            {name}
            <kbd aria-hidden="true">{at < 9 && `key ${at + 1}`}</kbd>
          </a>
        ))}
        {state.loaded && <Connection isLive={state.error === ''} about={about} />}
      </nav>
      <main ref={main} tabIndex={-1}>
        {state.error !== '' && (
          <p class="notice warning stale" role="alert">
            <strong>This page is not up to date.</strong> {state.error}
          </p>
        )}
        {state.loaded ? (
          <StaleContext.Provider value={state.error !== ''}>
            <Screen key={`${section}/${id}`} state={state} section={section} id={id} tab={tab} />
          </StaleContext.Provider>
        ) : (
          <p class="muted">Connecting…</p>
        )}
      </main>
      {searching && <Search state={state} onClose={() => setSearching(false)} />}
    </AboutContext.Provider>
  );
}

/**
 * Returns the answer of `about`, and keeps the last one while the manager is away, so that open
 * dialogs and shells stay.
 */
function useLastAbout({ services, error }: ClusterState): About | undefined {
  const last = useRef<About>(undefined);
  last.current = useCall('about', {}, `${useTick(10_000)} ${services.size} ${error}`).data ?? last.current;
  return last.current;
}

function Connection({ isLive, about }: { isLive: boolean; about: About | undefined }) {
  return (
    <footer>
      <Badge status={isLive ? { level: 'ok', text: 'Live' } : { level: 'warning', text: 'Reconnecting' }} />
      {about && <p>Cluster {about.clusterId.slice(0, 12)}</p>}
      {about && (
        <p>
          through {about.manager}
          {!about.canChange && ', read-only'}
        </p>
      )}
    </footer>
  );
}

function Screen({ state, section, id, tab }: { state: ClusterState; section: string; id: string; tab: string }) {
  const [service, task, node] = [state.services.get(id), state.tasks.get(id), state.nodes.get(id)];
  const kind = listKinds.find((one) => one === section);
  if (kind === 'volumes') return <VolumesScreen state={state} filter={decoded(id)} />;
  if (kind === 'images') return <ListScreen kind={kind} filter={decoded(id)} revision={summarizeDiskUse(state)} />;
  if (kind === 'routes') return <RoutesScreen filter={decoded(id)} />;
  if (kind !== undefined) return <ListScreen kind={kind} filter={decoded(id)} />;
  if (section === '') return <Overview state={state} />;
  if (section === 'backups') return <BackupsScreen state={state} />;
  if (section === 'activity')
    return (
      <>
        <Header title="Activity" />
        <Events state={state} selection={{}} />
      </>
    );
  if (section === 'stacks')
    return id === '' ? <StacksScreen state={state} /> : <StackScreen state={state} name={decoded(id)} />;
  if (section === 'services' && id === '') return <ServicesScreen state={state} />;
  if (section === 'nodes' && id === '') return <NodesScreen state={state} />;
  if (service !== undefined) return <ServiceScreen key={service.id} state={state} service={service} tab={tab} />;
  if (task !== undefined) return <TaskScreen state={state} task={task} tab={tab} />;
  if (node !== undefined) return <NodeScreen state={state} node={node} tab={tab} />;
  return (
    <>
      <Header title="Not found" />
      <Empty>
        It may have been removed. <a href="#/activity">Activity</a> shows what happened.
      </Empty>
    </>
  );
}

function Icon({ path }: { path: string }) {
  return (
    <svg viewBox="0 0 16 16" aria-hidden="true">
      <path d={path} />
    </svg>
  );
}

function onKey(event: KeyboardEvent, search: () => void): void {
  const { key, target, ctrlKey, metaKey, altKey } = event;
  if (ctrlKey || metaKey || altKey || (target as Element).closest('input, select, textarea, dialog') !== null) return;
  const section = sections[Number(key) - 1];
  if (key === '/') search();
  else if (key === 'j' || key === 'k') moveFocus(key === 'j' ? 1 : -1);
  else if (section !== undefined) location.hash = `#/${section.path}`;
  else return;
  event.preventDefault();
}

function moveFocus(step: number): void {
  const rows = [...document.querySelectorAll<HTMLElement>('main :is(a.name, strong.whole)')];
  rows[rows.indexOf(document.activeElement as HTMLElement) + step]?.focus();
}
