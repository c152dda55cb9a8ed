import { existsSync, type FSWatcher, watch } from 'node:fs';
import { basename, dirname } from 'node:path';
import type { Cancel, Clock } from '../../lib/clock.ts';

/**
 * Calls `changed` after the entries of any of the folders have changed. The folders need not exist.
 * `folders` is called again after each change. Changes within `settleMs` make one call.
 */
export function watchFolders(
  clock: Clock,
  folders: () => readonly string[],
  changed: () => void,
  settleMs = 2_000,
): Cancel {
  let cancel: Cancel | undefined;
  let watchers: readonly FSWatcher[] = [];
  const stop = () => {
    cancel?.();
    cancel = undefined;
    for (const watcher of watchers) watcher.close();
  };
  const start = () => {
    watchers = folders().flatMap((folder) => watchNearest(folder, soon) ?? []);
  };
  const soon = () => {
    cancel ??= clock.timer(settleMs, () => {
      stop();
      start();
      changed();
    });
  };
  start();
  return stop;
}

/** For a missing folder, it watches for the first missing part of the path. */
function watchNearest(folder: string, changed: () => void, only?: string): FSWatcher | undefined {
  if (!existsSync(folder)) return watchNearest(dirname(folder), changed, basename(folder));
  try {
    const watcher = watch(folder, { persistent: false }, (_event, name) => {
      if (only === undefined || name === only) changed();
    });
    return watcher.on('error', changed);
  } catch {
    return undefined; // the host is out of inotify watches: the next session reads the folder
  }
}
