/** Docker Compose, which Debian 12 has only as version 1. `scripts/setup peer` takes it from conda-forge. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { installFromConda } from './conda.ts';

const version = '5.5.1';
const cached = fileURLToPath(new URL(`../../.cache/docker-compose-${version}`, import.meta.url));

/** Says so if it is missing. */
export function composeProgram(): string | undefined {
  if (existsSync(cached)) return cached;
  process.stderr.write('Compose is left out. With micromamba on the PATH, this gets it: scripts/setup peer\n');
  return undefined;
}

/** Does nothing if it is there. Returns why it could not be had, if so. */
export function installCompose(say: (text: string) => void): string | undefined {
  if (existsSync(cached)) return undefined;
  return installFromConda({ spec: `docker-compose=${version}`, program: 'docker-compose', cached }, say);
}
