import type { Command, CommanderError } from 'commander';
import { plural } from '../lib/text.ts';
import { adviceForFlag } from './foreign-commands.ts';

export function commandPath(command: Command): string {
  const names: string[] = [];
  for (let at: Command | null = command; at !== null; at = at.parent) names.unshift(at.name());
  return names.join(' ');
}

/** Says what is wrong with a command line, and where its help is. */
export function describeUsageError(command: Command, error: CommanderError): string {
  return `${isArgumentCount(error) ? argumentError(command) : flagError(command, error)}\n\n${usageHint(command)}`;
}

export function isArgumentCount({ code }: CommanderError): boolean {
  return code === 'commander.missingArgument' || code === 'commander.excessArguments';
}

function flagError(command: Command, error: CommanderError): string {
  const text = error.message.replace(/^error: /, '');
  const unknown = /^unknown option '([^']*)'/.exec(text)?.[1];
  if (unknown !== undefined) {
    const flag = unknown.replace(/=.*$/s, '');
    const near = /\(Did you mean ([^?]*)\?\)/.exec(text)?.[1];
    const hint = adviceForFlag(commandPath(command), flag) ?? (near && `did you mean ${near}?`);
    return `Error: unknown flag: ${flag}${hint === undefined ? '' : ` (${hint})`}`;
  }
  const missing = /^option '(?:-\w, )?(--?[\w-]+)[^']*' argument missing/.exec(text)?.[1];
  if (missing !== undefined) return `Error: flag needs an argument: ${missing}`;
  const invalid = /^option '(?:-\w, )?(--?[\w-]+)[^']*' argument '(.*)' is invalid\. (.*)$/s.exec(text);
  if (invalid !== null) return `Error: invalid argument "${invalid[2]}" for "${invalid[1]}" flag: ${invalid[3]}`;
  return `Error: ${text}`;
}

function usageHint(command: Command): string {
  const path = commandPath(command);
  return `Usage:  ${path} ${command.usage()}\n\nRun '${path} --help' for more information`;
}

/** Returns Docker's message for a wrong number of arguments. */
function argumentError(command: Command): string {
  const path = commandPath(command);
  const args = command.registeredArguments;
  const required = args.filter((arg) => arg.required).length;
  if (args.length === 0) return `Error: '${path}' accepts no arguments`;
  if (args.some((arg) => arg.variadic) || required < args.length) {
    const variadic = args.some((arg) => arg.variadic);
    if (variadic) return `Error: '${path}' requires at least ${plural(required, 'argument')}`;
    if (required === 0) return `Error: '${path}' requires at most ${plural(args.length, 'argument')}`;
    return `Error: '${path}' requires at least ${required} and at most ${plural(args.length, 'argument')}`;
  }
  return `Error: '${path}' requires ${plural(required, 'argument')}`;
}
