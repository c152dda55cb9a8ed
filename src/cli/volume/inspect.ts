import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { defineInspect } from '../inspect.ts';

export function define(command: Command, ctx: Context): void {
  defineInspect(command, ctx, {
    argument: 'VOLUME',
    fetch: async (context, name) => (await context.client()).volumes.inspect(name),
  });
}
