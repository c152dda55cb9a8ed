/** What to say of keys that are accepted, but have no effect. Pure. */
import { suggestion } from '../lib/suggestion.ts';
import type { Finding, Path } from './file/location.ts';
import { extensions } from './file/schema.ts';

export interface IgnoredKey {
  readonly path: Path;
  /** The path without the names that the user chose: `networks.ipv4_address`. */
  readonly name: string;
}

/** Our own keys, and where each belongs. */
const ownKeys: Readonly<Record<string, string>> = {
  ...Object.fromEntries(Object.keys(extensions).map((key) => [key, 'directly under the service'])),
  'x-backup': 'with false or live on a volume under the top-level volumes, or with false on a bind mount',
  'x-one-node': 'on a volume under the top-level volumes',
  'x-mount': 'on a mount in the long syntax',
};

/** The ignored keys without which an application runs the same. */
const harmless = ['annotations', 'attach', 'develop', 'expose', 'ports.app_protocol'];

const fixedAddress = "the cluster chooses the address: use the service's name instead";
const cpuLimit = 'the service has no such limit: write "cpus: NUMBER"';
const consequences = new Map([
  ['networks.ipv4_address', fixedAddress],
  ['networks.ipv6_address', fixedAddress],
  ['cpu_count', cpuLimit],
  ['cpu_percent', cpuLimit],
  ['cpu_quota', cpuLimit],
  ['cpuset', cpuLimit],
  [
    'depends_on.restart',
    'the service keeps running when the other one is updated: let it reconnect, or exit so that it is restarted',
  ],
  ['external_links', 'these names do not resolve: give the other service "aliases: [NAME]" on a network that both use'],
  [
    'post_start',
    'its command does not run: make it a part of "command", or a job with "deploy: { mode: replicated-job }"',
  ],
  ['pre_stop', 'its command does not run: let the program do that work when it gets its "stop_signal"'],
]);

/**
 * Whether an ignored key matters, but has no finding that says how, so that a deploy only lists its
 * name.
 */
export function isOnlyNamed(key: IgnoredKey): boolean {
  return !harmless.includes(key.name) && ignoredFindings(key).length === 0;
}

export function ignoredFindings({ path, name }: IgnoredKey): readonly Finding[] {
  const key = path.at(-1) ?? '';
  const meant = findSwappedKey(key);
  if (meant === undefined)
    return [consequences.get(name) ?? []]
      .flat()
      .map((text) => ({ kind: 'no-effect', topic: name, path, text: `${name} has no effect, and ${text}` }));
  return [{ kind: 'misplaced', topic: meant, path, text: `${key} ${describeMisplaced(meant)}` }];
}

/**
 * Finds our key that `key` is, or from which it differs by one letter. With another first letter,
 * as in `x-count` beside `x-mount`, it is another word.
 */
export function findMeantKey(key: string): string | undefined {
  const alike = Object.keys(ownKeys).filter((own) => own.startsWith(key.slice(0, 3).toLowerCase()));
  return suggestion(key, alike, 1);
}

/**
 * Finds our key from which `key` differs by two swapped letters. Other keys that are two letters
 * away, such as `x-notes` from `x-routes`, are names of the user's own.
 */
export function findSwappedKey(key: string): string | undefined {
  const sortLetters = (word: string): string => [...word].sort().join('');
  const anagrams = Object.keys(ownKeys).filter((own) => sortLetters(own) === sortLetters(key));
  return suggestion(key, anagrams);
}

/** Describes a key that stands for our key `meant`, but is misspelt or in the wrong place. */
export function describeMisplaced(meant: string): string {
  const result = meant === 'x-schedule' ? ', so the job runs all the time' : '';
  return `has no effect here${result}: write "${meant}:" ${ownKeys[meant]}`;
}
