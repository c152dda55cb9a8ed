/** Live data for components. A hidden tab asks for nothing. */
import { createContext } from 'preact';
import { useContext, useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { type Cancel, sleep } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import { Loop } from '../../lib/loop.ts';
import { usageStepMs } from '../../model/messages/usage.ts';
import { presentUsageMs } from '../../presentation/figures.ts';
import { applyPatch, type ClusterState, emptyState } from '../../presentation/state.ts';
import type { About, Calls, Selection, Streams, Values } from '../protocol.ts';
import { call, follow } from './api.ts';
import { clock } from './clock.ts';

const callGapMs = 1_000;
const drawGapMs = 100;
const itemsMax = 1_000;
/** How long the page waits for the next letter before it asks something costly. */
export const typingMs = 400;

export function useWindowEvent<E extends Event>(type: string, handle: (event: E) => void): void {
  useLayoutEffect(() => {
    window.addEventListener(type, handle as EventListener);
    return () => window.removeEventListener(type, handle as EventListener);
  }, [type, handle]);
}

/** Runs `start` whenever the tab becomes visible, and cancels it when the tab is hidden. */
function useWhileVisible(start: () => Cancel, inputs: readonly unknown[]): void {
  const [hidden, setHidden] = useState(document.hidden);
  useWindowEvent('visibilitychange', () => setHidden(document.hidden));
  useLayoutEffect(() => (hidden ? undefined : start()), [hidden, ...inputs]);
}

/** Returns a number that grows every `stepMs`. */
export function useTick(stepMs: number): number {
  const [tick, setTick] = useState(0);
  useWhileVisible(() => clock.timer(stepMs, () => setTick(tick + 1)), [tick]);
  return tick;
}

export function useCluster(): ClusterState {
  const [state, setState] = useState(emptyState);
  useWhileVisible(() => {
    let received = emptyState;
    const onError = (error: string) => setState((shown) => ({ ...shown, error }));
    const onItem = (patch: Streams['state'], isFirst: boolean) => {
      received = applyPatch(isFirst ? emptyState : received, patch);
      if (received.loaded) setState(received);
      else onError(received.error);
    };
    return follow('state', {}, { onItem, onError });
  }, []);
  return state;
}

export interface Answer<T> {
  readonly data?: T;
  readonly error?: string;
}

/**
 * Returns the answer of a call, and repeats the call when `revision` changes. It makes one call at
 * a time, and at most one a second.
 */
export function useCall<Name extends keyof Calls>(
  name: Name,
  params: Calls[Name]['params'],
  revision: unknown,
): Answer<Calls[Name]['result']> {
  const [answer, setAnswer] = useState<Answer<Calls[Name]['result']>>({});
  const current = useRef<Loop>(null);
  const key = JSON.stringify(params);
  useEffect(() => {
    const run = async () => {
      const data = await call(name, params);
      if (current.current === loop) setAnswer({ data });
      await sleep(clock, callGapMs);
    };
    const loop = new Loop(clock, run, (error) => setAnswer({ error: messageOf(error) }));
    current.current = loop;
    return () => void loop.stop();
  }, [key]);
  useEffect(() => current.current?.trigger(), [key, revision]);
  return answer;
}

export const AboutContext = createContext<About | undefined>(undefined);

/** Whether the page shows the notice that it is not up to date. */
export const StaleContext = createContext(false);

/** Returns the text of a screen's filter. The browser's history has it, so Back returns to it. */
export function useFilter(initial = ''): readonly [string, (text: string) => void] {
  const read = () => (history.state as string | null) ?? initial;
  const [filter, setFilter] = useState(read);
  useWindowEvent('popstate', () => setFilter(read()));
  const onChange = (text: string): void => {
    setFilter(text);
    history.replaceState(text, '');
  };
  return [filter, onChange];
}

/** Returns the facts about the cluster, or undefined until the manager has answered. */
export function useAbout(): About | undefined {
  return useContext(AboutContext);
}

/**
 * Returns the selection's usage. An old answer, such as that of a tab that was hidden, is withheld
 * until the next one arrives.
 */
export function useUsage(selection: Selection): Answer<Calls['usage']['result']> {
  const answer = useCall('usage', selection, useTick(usageStepMs));
  const receivedAt = useMemo(() => clock.now(), [answer]);
  return clock.now() - receivedAt > presentUsageMs ? {} : answer;
}

/**
 * Returns the newest items of a stream, oldest first by `timeOf`. Each item gets a key for lists.
 */
export function useFeed<Name extends 'logs' | 'events'>(
  name: Name,
  selection: Selection & { readonly values?: Values },
  timeOf: (item: Streams[Name]) => number,
) {
  type Item = Streams[Name] & { readonly key: number };
  const [feed, setFeed] = useState({ items: [] as readonly Item[], error: '' });
  useWhileVisible(() => {
    let items: Item[] = [];
    let [key, error] = [0, ''];
    const trim = () => {
      items = items.sort((a, b) => timeOf(a) - timeOf(b)).slice(-itemsMax);
    };
    const draw = async () => {
      await sleep(clock, drawGapMs);
      trim();
      setFeed({ items: [...items], error });
    };
    const loop = new Loop(clock, draw, reportError);
    return follow(name, selection, {
      onItem(item, isFirst) {
        if (isFirst) [items, error] = [[], ''];
        if (items.push({ ...item, key: key++ }) > 2 * itemsMax) trim();
        loop.trigger();
      },
      onError(message) {
        error = message;
        loop.trigger();
      },
    });
  }, [JSON.stringify(selection)]);
  return feed;
}

/** Returns the time of the cluster's last event of some kind, as a revision for `useCall`. */
export function useLastEvent(isMeant: (event: Streams['events']) => boolean): number | undefined {
  return useFeed('events', {}, ({ timeNano = 0 }) => timeNano).items.findLast(isMeant)?.timeNano;
}
