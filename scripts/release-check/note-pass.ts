/**
 * How `.ci/run` tells the release check of a pass. `note-pass.ts PART` prints the key of the part's
 * files. `note-pass.ts PART KEY SECONDS` notes the pass, if the files still have that key.
 */
import { installedPath } from '../../src/lib/installation.ts';
import { parts } from './parts.ts';
import { computeKey, passesDir, writePass } from './passes.ts';
import { chooseParts } from './plan.ts';

const [name = '', keyBefore, seconds] = process.argv.slice(2);
for (const part of chooseParts(parts, [name])) {
  const key = computeKey(installedPath(''), part);
  if (keyBefore === undefined) console.log(key);
  else if (keyBefore === key) writePass(passesDir, part, key, Number(seconds));
}
