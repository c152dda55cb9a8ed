import { existsSync, type FSWatcher, watch } from 'node:fs';
import { basename, dirname } from 'node:path';
import type { Cancel, Clock } from '../../lib/clock.ts';

/**
 * Calls `changed` after the entries of any of the folders have changed. The folders need not exist.
 * `folders` is called again after each change. Changes within `settleMs` make one call, which gets
 * the names of their entries, as far as the system has told them.
 */
export function watchFolders(
  clock: Clock,
  folders: () => readonly string[],
  changed: (names: readonly string[]) => void,
  settleMs = 2_000,
): Cancel {
  let cancel: Cancel | undefined;
  let watchers: readonly FSWatcher[] = [];
  const names = new Set<string>();
  const stop = () => {
    cancel?.();
    cancel = undefined;
    for (const watcher of watchers) watcher.close();
  };
  const start = () => {
    watchers = folders().flatMap((folder) => watchNearest(folder, soon) ?? []);
  };
  const soon = (name?: string) => {
    if (name !== undefined) names.add(name);
    cancel ??= clock.timer(settleMs, () => {
      stop();
      start();
      changed([...names]);
      names.clear();
    });
  };
  start();
  return stop;
}

/** Watches a folder. For a missing folder, it watches for the first missing part of the path. */
function watchNearest(folder: string, changed: (name?: string) => void, only?: string): FSWatcher | undefined {
  if (!existsSync(folder)) return watchNearest(dirname(folder), changed, basename(folder));
  try {
    const watcher = watch(folder, { persistent: false }, (_event, name) => {
      if (only === undefined || name === only) changed(name ?? undefined);
    });
    return watcher.on('error', () => changed());
  } catch {
    return undefined; // the host is out of inotify watches: the next session reads the folder
  }
}
