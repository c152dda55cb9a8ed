import type { Command } from 'commander';
import { plural } from '../lib/text.ts';

export function commandPath(command: Command): string {
  const names: string[] = [];
  for (let at: Command | null = command; at !== null; at = at.parent) names.unshift(at.name());
  return names.join(' ');
}

export function usageHint(command: Command): string {
  const path = commandPath(command);
  return `Usage:  ${path} ${command.usage()}\n\nRun '${path} --help' for more information`;
}

/** Docker's message for a wrong number of arguments. */
export function argumentError(command: Command): string {
  const path = commandPath(command);
  const args = command.registeredArguments;
  const required = args.filter((arg) => arg.required).length;
  if (args.length === 0) return `Error: '${path}' accepts no arguments`;
  if (args.some((arg) => arg.variadic) || required < args.length) {
    const variadic = args.some((arg) => arg.variadic);
    if (variadic) return `Error: '${path}' requires at least ${plural(required, 'argument')}`;
    return `Error: '${path}' requires at least ${required} and at most ${plural(args.length, 'argument')}`;
  }
  return `Error: '${path}' requires ${plural(required, 'argument')}`;
}
