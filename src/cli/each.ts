import type { Context } from './context.ts';
import { describeError } from './describe-error.ts';
import { CliError } from './failure.ts';

/**
 * Calls `act` for every argument. After an error, prints the error, sets the exit code to 1 and
 * continues with the next argument.
 */
export async function forEach(
  ctx: Context,
  args: readonly string[],
  act: (arg: string) => Promise<void>,
): Promise<void> {
  for (const arg of args) {
    try {
      await act(arg);
    } catch (error) {
      ctx.stderr.write(`${error instanceof CliError ? error.message : describeError(error)}\n`);
      ctx.fail(1);
    }
  }
}
