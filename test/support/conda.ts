/** Single programs from conda-forge, for what the distribution lacks. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { findProgram } from '../../src/worker/system/programs.ts';

interface Wanted {
  /** `PACKAGE=VERSION`. */
  readonly spec: string;
  /** It may need only the system's C library. */
  readonly program: string;
  /** Its path afterwards. */
  readonly cached: string;
}

/** Returns why it could not be had, if so. */
export function installFromConda({ spec, program, cached }: Wanted, say: (text: string) => void): string | undefined {
  const micromamba = findProgram('micromamba');
  if (micromamba === undefined) return 'micromamba is not on the PATH';
  say(`installing ${spec} in .cache`);
  mkdirSync(dirname(cached), { recursive: true });
  const draft = mkdtempSync(`${cached}-`);
  try {
    const prefix = join(draft, 'prefix');
    const args = ['create', '-y', '-q', '-p', prefix, '--override-channels', '-c', 'conda-forge'];
    const { status, stderr, error } = spawnSync(micromamba, [...args, spec], { encoding: 'utf8' });
    if (status !== 0) return error?.message ?? stderr.slice(-500);
    renameSync(join(prefix, 'bin', program), cached);
    return undefined;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}
