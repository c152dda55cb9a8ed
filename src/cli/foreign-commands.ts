/** Commands of Docker's client and of other orchestrators that have another name here. */
import { findCommand } from './argv.ts';

/** The command to use instead of each foreign command. */
const substitutes: Readonly<Record<string, string>> = {
  compose: 'stack deploy -c FILE STACK',
  deploy: 'stack deploy',
  images: 'image ls',
  load: 'image load',
  kill: 'service stop',
  restart: 'service restart',
  rm: 'service rm',
  rmi: 'image rm',
  run: 'service create',
  save: 'image save',
  start: 'service start',
  stop: 'service stop',
  up: 'stack deploy',
  upgrade: 'install --package DIR ssh://HOST...',
  'backups create': 'backups run',
  'backups verify': 'backups check',
  'node activate': 'node update --availability active NODE',
  'node drain': 'node update --availability drain NODE',
  'node pause': 'node update --availability pause NODE',
};

const login = 'Logins are those of "docker login": add --with-registry-auth to send one with a service or a stack.';
const images = 'Nodes pull the images of their tasks. For your own, use "stack deploy --build" or "image load".';
const restoring =
  'Did you mean "tscluster volume restore VOLUME", or "tscluster restore" for the whole cluster on a new host?';
/** Advice on the foreign commands that have no counterpart, or several. */
const advice: Readonly<Record<string, string>> = {
  'backups restore': restoring,
  'volume backup':
    'Did you mean "tscluster backups run" for all volumes, or "tscluster volume export VOLUME -o FILE" for one?',
  login,
  logout: login,
  build: images,
  prune:
    'Each kind has its own command: "tscluster image prune", "tscluster volume prune" and "tscluster network prune".\nNodes remove old containers by themselves.',
  pull: images,
  push: images,
  tag: images,
  status: 'Did you mean "tscluster doctor" for what is wrong, or "tscluster service ls" for what runs?',
  uninstall:
    'To uninstall, run "tscluster leave --node NAME" on the host, and remove its package: see "Uninstalling" in docs/install.md.',
};

/** Docker's nouns whose verbs are top-level commands here. */
const omittedNouns = ['swarm', 'container', 'system'];

/**
 * Translates a command line in Docker's style: `swarm init` becomes `init`, and `help service ls`
 * becomes `service ls --help`.
 */
export function translate(argv: readonly string[], isKnown: (word: string) => boolean): readonly string[] {
  const { words, at } = findCommand(argv);
  const [word = ''] = words;
  const [before, after] = [argv.slice(0, at), argv.slice(at + 1)];
  if (isKnown(word)) return argv;
  if (word === 'help') return translate([...before, ...after, '--help'], isKnown);
  if (word === 'container' && ['ls', 'list'].includes(after[0] ?? '')) return [...before, 'ps', ...after.slice(1)];
  if (!omittedNouns.includes(word)) return argv;
  const [verb = '-', ...rest] = after;
  // An unknown verb keeps its noun, so that the error quotes what was typed.
  return verb.startsWith('-') || isKnown(verb) ? [...before, ...after] : [...before, `${word} ${verb}`, ...rest];
}

/** The verbs of `backups`, with the words that people try for each after `backup`. */
const backupsVerbs: Readonly<Record<string, readonly string[]>> = {
  run: ['run', 'create', 'make', 'new', 'now', 'save', 'start'],
  ls: ['ls', 'list', 'show', 'status'],
  check: ['check'],
  resume: ['resume'],
  rm: ['rm', 'remove'],
};

/**
 * Suggests the command that a user may have meant by `backup WORD`. Returns undefined if the word
 * does not look like a verb.
 */
export function adviceForBackup(word: string): string | undefined {
  if (word === 'restore') return restoring;
  const [verb] = Object.entries(backupsVerbs).find(([, words]) => words.includes(word)) ?? [];
  return verb && `Did you mean "tscluster backups ${verb}"?`;
}

/** Advises on a flag of `docker run` that a service does not have. */
export function adviceForFlag(path: string, flag: string): string | undefined {
  const mount = { 'tscluster service create': '--mount', 'tscluster service update': '--mount-add' }[path];
  if (mount === undefined || !['-v', '--volume'].includes(flag)) return undefined;
  return `use ${mount} type=volume,source=NAME,target=PATH, or type=bind for a folder of the host`;
}

export function adviceFor(typed: string): string | undefined {
  const [noun = '', ...verb] = typed.split(' ');
  const word = omittedNouns.includes(noun) ? verb.join(' ') : typed;
  if (Object.hasOwn(substitutes, word)) return `Did you mean: tscluster ${substitutes[word]}`;
  return Object.hasOwn(advice, word) ? advice[word] : undefined;
}
