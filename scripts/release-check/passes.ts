/** The passes of `.ci/run`. They lie outside the clone, because CI has a checkout of its own. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hashFiles, listTree } from '../../test/support/progress.ts';
import { listInputs } from './inputs.ts';
import type { Part } from './parts.ts';
import type { Outcome } from './plan.ts';

export const passesDir = '/var/cache/tscluster-test-passes';

/** Hashes the part's command and inputs. Clones with the same files get the same key. */
export function computeKey(root: string, part: Part): string {
  const files = hashFiles(root, listInputs(root, part, listTree(root)));
  return createHash('sha256').update(`${part.command}\0${files}`).digest('hex').slice(0, 16);
}

export function writePass(dir: string, { name }: Part, key: string, seconds: number): void {
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, `${name}-${key}`), `${seconds}\n`);
}

export function findPass(dir: string, { name }: Part, key: string): Outcome | undefined {
  const path = join(dir, `${name}-${key}`);
  return existsSync(path) ? { key, hasPassed: true, seconds: Number(readFileSync(path, 'utf8')) } : undefined;
}
