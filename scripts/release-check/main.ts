/**
 * `npm run test:release [-- --list] [PART…]`: runs the parts that have no record of passing.
 * Exit code 1: a part has not passed. 2: the check itself could not run.
 */
import { messageOf } from '../../src/lib/errors.ts';
import { installedPath } from '../../src/lib/installation.ts';
import { ReleaseCheck } from './check.ts';
import { parts } from './parts.ts';
import { passesDir } from './passes.ts';
import { chooseParts } from './plan.ts';

function main(args: readonly string[]): void {
  const names = args.filter((word) => word !== '--list');
  const check = new ReleaseCheck(installedPath(''), chooseParts(parts, names), passesDir, console.log);
  if (args.includes('--list')) check.list();
  else if (process.getuid?.() !== 0) throw new Error('real hosts need root: sudo npm run test:release');
  else process.exitCode = check.run() ? 0 : 1;
}

try {
  main(process.argv.slice(2));
} catch (error) {
  console.error(`test:release: ${messageOf(error)}`);
  process.exitCode = 2;
}
