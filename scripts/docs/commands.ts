/** Renders the reference of commands. A flag that several commands share is explained once. */

import { allCommands, type CommandInfo, type FlagInfo } from '../../src/cli/command-tree.ts';
import { exitCodes } from '../../src/cli/failure.ts';
import { assert } from '../../src/lib/assert.ts';
import {
  defaultClusterSpec,
  defaultHealthcheck,
  defaultRestartPolicy,
  defaultStopGrace,
  defaultUpdateConfig,
} from '../../src/model/defaults.ts';
import { formatDuration } from '../../src/model/values/duration.ts';
import { daemonFlags } from '../../src/node/daemon-options.ts';
import { code, plain, type Row, table } from './markdown.ts';

const exitMeanings: Readonly<Record<keyof typeof exitCodes, string>> = {
  success: 'The command succeeded.',
  failure:
    'The command failed, is unknown, or has the wrong number of arguments. Also: `recover` without `--force`, and a `--dry-run` that finds no node for a task.',
  template: 'A `--format` template cannot be parsed. A template that names an unknown field exits with 1.',
  flag: 'A flag is unknown, or its value is invalid.',
  interrupted: 'Ctrl-C ended `attach`, or a wait for work that the cluster continues.',
  closedPipe: 'The reader of `exec` or `service run` has [closed the pipe](client.md#a-closed-pipe).',
};

/** Gives the paragraphs of the page. */
export function listCommands(root: CommandInfo): readonly string[] {
  const common: Source = { intro: '[Common options](#common-options)', flags: findCommonFlags(root) };
  const meanings = new Map(Object.entries(exitMeanings));
  return [
    root.commands.map(formatLink).join(', '),
    '## Common options',
    table(
      ['Option', 'Meaning'],
      common.flags.map((flag) => flagRow(flag, {})),
    ),
    'A duration is written like `1m30s`, with the units ns, us, ms, s, m and h. `--since`, `--until` and `--log-retention` also take days, as in `2d`.\nIn an `update`, what you leave out stays as it is.',
    '## Exit codes',
    table(
      ['Code', 'Meaning'],
      Object.entries(exitCodes).map(([name, value]) => [String(value), meanings.get(name) ?? '']),
    ),
    '`exec`, `attach` and `service run` exit with the code of the process in the container.',
    '`stack diff` exits with 1 for changes and 2 for an error.',
    ...allCommands(root).flatMap((command) => describeCommand(command, [common, ...findRelatives(command, root)])),
  ];
}

type Defaults = Readonly<Record<string, unknown>>;

/** The field `MaxAttempts` of the group `restart` has the flag `--restart-max-attempts`. */
function byFlag(group: string, fields: Defaults): Defaults {
  const flag = (field: string) => `--${group}${field.replace(/[A-Z]/g, '-$&').toLowerCase()}`;
  return Object.fromEntries(Object.entries(fields).map(([field, value]) => [flag(field), value] as const));
}

/** Defaults that the daemon applies, so the parser of flags does not know them. */
const specDefaults: Readonly<Record<string, Defaults>> = {
  'tscluster service create': {
    ...byFlag('update', defaultUpdateConfig),
    ...byFlag('rollback', defaultUpdateConfig),
    '--update-order': `${defaultUpdateConfig.Order}, or [start-first for a site](tasks.md#the-order-of-an-update)`,
    '--rollback-order': `${defaultUpdateConfig.Order}, or [as in the updates](deploys.md#rolling-back-a-service)`,
    ...byFlag('restart', defaultRestartPolicy),
    ...byFlag('health', defaultHealthcheck),
    '--stop-grace-period': defaultStopGrace,
  },
  'tscluster init': {
    '--cert-expiry': defaultClusterSpec.CAConfig.NodeCertExpiry,
    '--dispatcher-heartbeat': defaultClusterSpec.Dispatcher.HeartbeatPeriod,
    '--snapshot-interval': defaultClusterSpec.Raft.SnapshotInterval,
    '--task-history-limit': defaultClusterSpec.Orchestration.TaskHistoryRetentionLimit,
  },
};

function flagRow({ syntax, names, description, fallback }: FlagInfo, defaults: Defaults): Row {
  const meaning = plain(description)
    .replace(/ \((ns\|us\|)?ms\|s\|m\|h\)/, '')
    .replace(/^Not supported/, '**Refused**');
  const value = defaults[names.at(-1) ?? ''] ?? fallback;
  if ((typeof value !== 'string' && typeof value !== 'number') || value === '' || /\bdefault\b/.test(meaning))
    return [code(syntax), meaning];
  const text = typeof value === 'number' && syntax.endsWith('<duration>') ? formatDuration(value) : value;
  return [code(syntax), `${meaning} (default ${syntax.startsWith('--health-') ? "the image's, or " : ''}${text})`];
}

function isSameFlag(one: FlagInfo, other: FlagInfo): boolean {
  return one.syntax === other.syntax && one.description === other.description && one.fallback === other.fallback;
}

const settingFlags = Object.values(daemonFlags).map(({ flag }) => flag);

function omitSettings(flags: readonly FlagInfo[]): readonly FlagInfo[] {
  const others = flags.filter(({ names }) => !settingFlags.some((flag) => names.includes(flag)));
  return flags.length - others.length === settingFlags.length ? others : flags;
}

const commonUsesMin = 4;

/** Takes only the most frequent meaning of each spelling, so that the spelling identifies it. */
function findCommonFlags(root: CommandInfo): readonly FlagInfo[] {
  const all = allCommands(root).flatMap(({ flags }) => omitSettings(flags));
  const countUses = (flag: FlagInfo): number => all.filter((other) => isSameFlag(flag, other)).length;
  const frequent = all.filter((flag) => countUses(flag) >= commonUsesMin).sort((a, b) => countUses(b) - countUses(a));
  return frequent.filter((flag) => flag === frequent.find(({ names }) => names.join() === flag.names.join()));
}

/** A section that explains flags for other commands too. */
interface Source {
  readonly intro: string;
  readonly flags: readonly FlagInfo[];
}

/** Each of these commands has many flags of another one. */
const relatives: Readonly<Record<string, string>> = {
  'service update': 'service create',
  'stack config': 'stack deploy',
  'stack diff': 'stack deploy',
  'stack logs': 'service logs',
  install: 'init',
  join: 'init',
  update: 'init',
};

function formatName({ path }: CommandInfo): string {
  return path.slice(1).join(' ');
}

function formatLink(command: CommandInfo): string {
  return `[${formatName(command)}](#${command.path.join('-')})`;
}

function findRelatives(command: CommandInfo, root: CommandInfo): readonly Source[] {
  return allCommands(root)
    .filter((other) => formatName(other) === relatives[formatName(command)])
    .map((other) => ({ intro: `As in ${formatLink(other)}`, flags: other.flags }));
}

/** Gives `--env-add` and `--env-rm` one row. */
function joinPairs(rows: readonly Row[]): readonly Row[] {
  const findRemoval = ([syntax = '', meaning = '']: Row): Row | undefined =>
    rows.find(
      ([other, text]) =>
        other !== syntax &&
        other === syntax.replace('-add ', '-rm ') &&
        text === meaning.replace('Add or update', 'Remove'),
    );
  const removals = rows.map(findRemoval);
  return rows.flatMap((row, at) => {
    if (removals.includes(row)) return [];
    const [syntax, meaning = ''] = row;
    const removal = removals[at]?.[0];
    return [removal === undefined ? row : [`${syntax}, ${removal}`, meaning.replace('Add or update', 'Set or remove')]];
  });
}

/** Explains the flags that no source has, and names the others. */
function describeFlags(command: CommandInfo, sources: readonly Source[]): readonly string[] {
  const name = command.path.join(' ');
  const flags = omitSettings(command.flags);
  const selectFrom = (source?: Source): readonly FlagInfo[] =>
    flags.filter((flag) => source === sources.find((one) => one.flags.some((other) => isSameFlag(flag, other))));
  const own = selectFrom(undefined);
  const defaults = specDefaults[name] ?? {};
  for (const flag of Object.keys(defaults))
    assert(
      own.some(({ names }) => names.includes(flag)),
      `${name} has no flag ${flag}`,
    );
  const tables = [...new Set(own.map(({ group }) => group))].map((group) => {
    const rows = own.filter((flag) => flag.group === group).map((flag) => flagRow(flag, defaults));
    return table([group, 'Meaning'], joinPairs(rows));
  });
  const lists = sources.flatMap((source) => {
    const spellings = selectFrom(source).map(({ names }) => code(names.join('/')));
    return spellings.length === 0 ? [] : [`${source.intro}: ${spellings.join(', ')}.`];
  });
  const settings = 'It also takes the [settings of a node](settings.md#settings-of-a-node).';
  return [...tables, ...lists, ...(flags === command.flags ? [] : [settings])];
}

/** Leaves out the command's name, which stands in the heading above. */
function describeArguments({ path, usage, commands }: CommandInfo): readonly string[] {
  const forms = usage.split(/\n +/).map((form) =>
    form
      .replace(path.join(' '), '')
      .replace(/\[OPTIONS\] ?/i, '')
      .trim(),
  );
  return commands.length > 0 || forms.join('') === '' ? [] : [`Arguments: ${forms.map(code).join(' or ')}`];
}

function describeCommand(command: CommandInfo, sources: readonly Source[]): readonly string[] {
  const { path, summary, aliases, examples } = command;
  const heading = `${path.length > 2 ? '###' : '##'} ${path.join(' ')}`;
  return [
    heading,
    `${plain(summary)}.${aliases.length === 0 ? '' : ` Also: ${aliases.map(code).join(', ')}.`}`,
    ...describeArguments(command),
    ...describeFlags(command, sources),
    ...(examples.length === 0 ? [] : [['```sh', ...addPrompts(examples), '```'].join('\n')]),
  ];
}

/**
 * Gives a host's prompt to the examples of a command that destroys something there, so that no
 * paste runs them.
 */
function addPrompts(examples: readonly string[]): readonly string[] {
  const destroys = examples.some((line) => /^tscluster (leave|recover|restore)\b/.test(line));
  return destroys ? examples.map((line) => `host1# ${line}`) : examples;
}
