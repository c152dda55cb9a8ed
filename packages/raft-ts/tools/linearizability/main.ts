/**
 * `npm run linearizability -w raft-ts -- [--verbose] DIR|FILE…`: verdicts on recorded histories;
 * `--record SEED` makes one.
 */
import { resolve } from 'node:path';
import { BadHistory } from './jepsen.ts';
import { checkHistories } from './judge.ts';
import { record } from './record.ts';

const usage = 'usage: linearizability [--verbose] DIR|FILE… | --record SEED';

async function main(args: readonly string[]): Promise<number> {
  const [first, seed = ''] = args;
  if (first === '--record' && args.length === 2 && /^\d+$/.test(seed)) {
    process.stdout.write(await record(Number(seed)));
    return 0;
  }
  const paths = args.filter((arg) => !arg.startsWith('-'));
  const flags = args.filter((arg) => arg.startsWith('-'));
  if (paths.length === 0 || flags.some((flag) => flag !== '--verbose')) {
    console.error(usage);
    return 2;
  }
  let status = 0;
  for (const path of paths) {
    // npm runs scripts in the package's folder, but paths are relative to the user's.
    const from = process.env['INIT_CWD'] ?? process.cwd();
    status = Math.max(status, checkPath(resolve(from, path), flags.length > 0));
  }
  return status;
}

function checkPath(path: string, verbose: boolean): number {
  try {
    return checkHistories(path, (line) => console.log(line), { verbose });
  } catch (error) {
    // The error of the operating system explains the path.
    if (!(error instanceof BadHistory) && !(error instanceof Error && 'code' in error)) throw error;
    console.error(error.message);
    return 2;
  }
}

process.exitCode = await main(process.argv.slice(2));
