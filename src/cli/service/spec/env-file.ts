import { decodeText } from '../../../lib/decode.ts';
import { parseRaw } from '../../../stack/file/env-lines.ts';
import { lookUpIn } from '../../../stack/file/interpolate.ts';
import type { Context } from '../../context.ts';
import { readData } from '../../read-data.ts';

/**
 * Reads the `K=V` lines of files. `K` alone gets its value from the CLI's environment, or is left
 * out, like in Docker's client.
 */
export async function readEnvFiles(ctx: Context, files: readonly string[]): Promise<string[]> {
  const lines: string[] = [];
  for (const file of files) {
    const shown = file === '-' ? 'standard input' : file;
    const assignments = parseRaw(decodeText(await readData(ctx, file, 'an env file'), shown), shown);
    for (const [name, written] of new Map(assignments.map((one) => [one.name, one.value]))) {
      const value = written ?? lookUpIn(ctx.env)(name);
      if (value !== undefined) lines.push(`${name}=${value}`);
    }
  }
  return lines;
}
