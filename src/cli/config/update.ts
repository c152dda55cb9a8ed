import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { defineUpdate } from '../secret/update.ts';

export function define(command: Command, ctx: Context): void {
  defineUpdate(command, ctx, 'config');
}
