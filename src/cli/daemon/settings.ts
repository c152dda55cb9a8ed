/**
 * `daemon.env`: the daemon's settings as `VARIABLE=value` lines, in the syntax of systemd's
 * `EnvironmentFile`. `init`, `join` and `restore` save their flags there. Flags and variables of
 * the process override it.
 */
import { readFileSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { findLine } from '../../lib/decode.ts';
import { ClusterError } from '../../lib/errors.ts';
import { isPackaged } from '../../lib/installation.ts';
import { checkSize, codeOf, fileError } from '../../lib/user-file.ts';
import {
  type DaemonFlagValues,
  type DaemonOptions,
  daemonFlags,
  parseDaemonOptions,
} from '../../node/daemon-options.ts';
import type { World } from '../context.ts';
import { entriesOf, isAssignment } from './env-file.ts';

export const hostSettingsPath = '/etc/tscluster/daemon.env';

export type Variables = Readonly<Record<string, string>>;
type Key = keyof DaemonOptions;

export interface Settings {
  readonly path: string;
  /** Empty if there is no file. */
  readonly text: string;
  readonly variables: Variables;
}

/**
 * The settings that are never saved. The node's identity stores its addresses, and the other two
 * settings apply to one run only.
 */
const unsaved: readonly Key[] = ['listenAddr', 'advertiseAddr', 'bootId', 'trace'];
const savedKeys = (Object.keys(daemonFlags) as Key[]).filter((key) => !unsaved.includes(key));

/**
 * Reads the daemon's `daemon.env`. The package's daemon has the file in `/etc`, every other daemon
 * in its data directory.
 */
export function readSettings(flags: DaemonFlagValues, env: World['env']): Settings {
  const { socket, dataDir } = parseDaemonOptions(flags, env);
  const { variable, fallback } = daemonFlags.socket;
  const ofHost = isPackaged ? read(hostSettingsPath) : undefined;
  if (ofHost !== undefined && [fallback, ofHost.variables[variable]].includes(socket)) return ofHost;
  return read(join(dataDir, 'daemon.env'));
}

function read(path: string): Settings {
  try {
    const facts = statSync(path);
    // A pipe or device could block, or never end. A link to /dev/null turns the file off.
    if (!facts.isFile() && !facts.isDirectory() && realpathSync(path) !== '/dev/null')
      throw new ClusterError('invalid', `${path} is not a regular file: replace or remove it`);
    checkSize(facts.size, 'a file of settings', path);
    const text = readFileSync(path, 'utf8');
    return { path, text, variables: parseVariables(text) };
  } catch (error) {
    if (error instanceof ClusterError) throw error;
    // Only root can read the file. Other users learn later that a daemon needs root.
    if (!['ENOENT', 'ENOTDIR', 'EACCES'].includes(codeOf(error))) throw fileError(path, error);
    return { path, text: '', variables: {} };
  }
}

export function parseVariables(text: string): Variables {
  const assignments = entriesOf(text).filter(isAssignment);
  return Object.fromEntries(assignments.map(({ name, value }) => [name, value]));
}

/**
 * Returns `text` with these variables set. All other lines stay. Errors: `invalid` if the variables
 * could not be read back.
 */
export function withVariables(text: string, variables: Variables): string {
  // Writing the text back would destroy the bytes that were not UTF-8.
  const line = findLine(text, /[\0\ufffd]/);
  if (line > 0) throw new ClusterError('invalid', `daemon.env is not UTF-8 in line ${line}: save it as UTF-8`);
  const replaced = entriesOf(text).filter(({ name }) => Object.hasOwn(variables, name));
  const untouched = [0, ...replaced.map(({ end }) => end)]
    .map((from, at) => text.slice(from, replaced[at]?.start))
    .join('');
  const added = Object.entries(variables).map(([name, value]) => `${name}="${value.replace(/["\\$`]/g, '\\$&')}"\n`);
  const result = [untouched, untouched === '' || untouched.endsWith('\n') ? '' : '\n', ...added].join('');
  const found = parseVariables(result);
  if (Object.entries(variables).every(([name, value]) => found[name] === value)) return result;
  throw new ClusterError('invalid', 'no setting can be added to daemon.env: it ends inside a value');
}

/**
 * Returns the variables to save so that the daemon runs with `flags` and `env` again. Errors:
 * `invalid` for a value that would be read back as something else.
 */
export function changedVariables(saved: Variables, flags: DaemonFlagValues, env: World['env']): Variables {
  const changed: Record<string, string> = {};
  for (const key of savedKeys) {
    const { variable, flag } = daemonFlags[key];
    const given = flags[key];
    const value = given === undefined ? env[variable] : [given].flat().join(',');
    if (value === undefined || value === (saved[variable] ?? '')) continue;
    changed[variable] = value;
    if (/[\p{Cc}\p{Zl}\p{Zp}]/u.test(value) || !readsBack(key, value, parseDaemonOptions(flags, env))) {
      const reason = 'a saved value cannot contain commas or control characters';
      throw new ClusterError('invalid', `invalid argument ${JSON.stringify(value)} for ${flag}: ${reason}`);
    }
  }
  return changed;
}

function readsBack(key: Key, value: string, expected: DaemonOptions): boolean {
  try {
    return isDeepStrictEqual(parseDaemonOptions({}, { [daemonFlags[key].variable]: value })[key], expected[key]);
  } catch {
    return false;
  }
}
