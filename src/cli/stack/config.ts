import { stat } from 'node:fs/promises';
import type { Command } from 'commander';
import { messageOf, toClusterError } from '../../lib/errors.ts';
import { type FileKind, readUserFile } from '../../lib/user-file.ts';
import type { Refuse } from '../../stack/file/location.ts';
import { type LoadedStack, planStack, renderStack } from '../../stack/index.ts';
import { withObstacles } from '../../stack/obstacles.ts';
import { checkProxyPorts } from '../../stack/routes.ts';
import type { Context } from '../context.ts';
import { printWarnings } from '../output/warnings.ts';
import { addFileOption, type FileOptions, load } from './load.ts';

export function define(command: Command, ctx: Context): void {
  command.usage('[OPTIONS] [STACK]').argument('[stack]');
  addFileOption(command);
  command
    .option('--skip-interpolation', 'Skip interpolation and output only merged config')
    .action(async (stack: string | undefined, options: FileOptions & { skipInterpolation?: boolean }) => {
      const loaded = await load(ctx, { ...options, stack });
      const interpolated = options.skipInterpolation !== true;
      ctx.stdout.write(renderStack(loaded.file, { interpolated, name: loaded.name() }));
      // Scripts also merge parts of a stack, so an obstacle must not change the exit code.
      if (interpolated)
        await checkWithoutCluster(loaded).catch((error: unknown) =>
          printWarnings(ctx, { Warnings: [`a deploy would be refused: ${messageOf(error)}`] }),
        );
    });
}

/** Throws the obstacles that a deploy finds before it asks the cluster. */
function checkWithoutCluster(loaded: LoadedStack): Promise<void> {
  return withObstacles(async (collect) => {
    const refuse: Refuse = (error) => collect(toClusterError(loaded.located(error)));
    const plan = await planStack(loaded.name() ?? 'stack', { ...loaded, refuse }, false, readUnlessPipe);
    checkProxyPorts(plan.services, [], refuse);
  });
}

/**
 * Reads a file, but treats a pipe or a device as empty. Those are left to the deploy, because they
 * may block, and give their content only once.
 */
async function readUnlessPipe(path: string, kind: FileKind): Promise<Buffer> {
  const stats = await stat(path).catch(() => undefined);
  return stats === undefined || stats.isFile() || stats.isDirectory() ? readUserFile(path, kind) : Buffer.alloc(0);
}
