/**
 * `npm run test:release [-- --list] [PART…]`: runs or lists the named parts, or all of them.
 * Exit code 1: a part has not passed. 2: the check itself could not run.
 */
import { messageOf } from '../../src/lib/errors.ts';
import { installedPath } from '../../src/lib/installation.ts';
import { chooseParts, runParts } from './check.ts';
import { parts } from './parts.ts';

function main(args: readonly string[]): void {
  const names = args.filter((word) => word !== '--list');
  const chosen = chooseParts(parts, names);
  if (args.includes('--list')) for (const [name, command] of chosen) console.log(`${name.padEnd(16)}${command}`);
  else if (process.getuid?.() !== 0) throw new Error('real hosts need root: sudo npm run test:release');
  else process.exitCode = runParts(chosen, installedPath(''), console.log) ? 0 : 1;
}

try {
  main(process.argv.slice(2));
} catch (error) {
  console.error(`test:release: ${messageOf(error)}`);
  process.exitCode = 2;
}
