/** The table of commands as plain data, for man pages, shell completion and the reference. */
import { Command } from 'commander';
import type { Context } from './context.ts';
import { nouns, topVerbs, type Verb } from './program.ts';
import { rootCommand } from './root-command.ts';

export interface FlagInfo {
  /** As the help shows it: `-p, --publish <port>`. */
  readonly syntax: string;
  /** `['-p', '--publish']` */
  readonly names: readonly string[];
  readonly takesValue: boolean;
  readonly description: string;
  /** The value that the parser uses when the flag is absent. */
  readonly fallback?: unknown;
  /** The heading under which the help lists the flag, without the colon. */
  readonly group: string;
}

export interface CommandInfo {
  /** `['tscluster', 'service', 'create']` */
  readonly path: readonly string[];
  readonly aliases: readonly string[];
  readonly summary: string;
  /** What follows the path: `[OPTIONS] IMAGE`. */
  readonly usage: string;
  readonly args: readonly { readonly name: string; readonly variadic: boolean }[];
  /** The command's flags, without hidden flags and `--help`. */
  readonly flags: readonly FlagInfo[];
  readonly examples: readonly string[];
  /** Words after the first argument belong to a container. */
  readonly trailingCommand: boolean;
  readonly commands: readonly CommandInfo[];
}

/** Describes `tscluster` and every command below it. It loads every verb, and runs none. */
export async function commandTree(): Promise<CommandInfo> {
  const root = describe(['tscluster'], rootCommand());
  const ofNouns = nouns.map(async ({ name, summary, verbs }) => {
    const noun = describe([...root.path, name], new Command().description(summary).usage('COMMAND'));
    return { ...noun, commands: await Promise.all(verbs.map((verb) => describeVerb(noun, verb))) };
  });
  return { ...root, commands: await Promise.all([...ofNouns, ...topVerbs.map((verb) => describeVerb(root, verb))]) };
}

/** Lists the command and all commands below it, parents first. */
export function allCommands(command: CommandInfo): readonly CommandInfo[] {
  return [command, ...command.commands.flatMap(allCommands)];
}

async function describeVerb(parent: CommandInfo, verb: Verb): Promise<CommandInfo> {
  const { name, summary, aliases = [], examples = [], trailingCommand = false } = verb;
  const command = new Command(name).description(summary);
  (await verb.load()).define(command, {} as Context); // only actions use the context
  return { ...describe([...parent.path, name], command), aliases, examples, trailingCommand };
}

function describe(path: readonly string[], command: Command): CommandInfo {
  return {
    path,
    aliases: [],
    summary: command.description(),
    usage: command.usage(),
    args: command.registeredArguments.map((arg) => ({ name: arg.name(), variadic: arg.variadic })),
    flags: command.options
      .filter((option) => !option.hidden)
      .map((option) => ({
        syntax: option.flags,
        names: [option.short, option.long].filter((name) => name !== undefined),
        takesValue: option.required || option.optional,
        description: option.description,
        fallback: option.defaultValueDescription ?? (option.defaultValue as unknown),
        group: option.helpGroupHeading?.replace(/:$/, '') ?? 'Options',
      })),
    examples: [],
    trailingCommand: false,
    commands: [],
  };
}
