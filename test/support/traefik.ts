/** Traefik, which Debian does not package. `scripts/setup peer` takes it from conda-forge. */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { installFromConda } from './conda.ts';

const version = '3.7.1';
const cached = fileURLToPath(new URL(`../../.cache/traefik-${version}`, import.meta.url));

/** Says so if it is missing. */
export function traefikProgram(): string | undefined {
  if (existsSync(cached)) return cached;
  process.stderr.write('Traefik is left out. With micromamba on the PATH, this gets it: scripts/setup peer\n');
  return undefined;
}

/** Does nothing if it is there. Returns why it could not be had, if so. */
export function installTraefik(say: (text: string) => void): string | undefined {
  if (existsSync(cached)) return undefined;
  return installFromConda({ spec: `traefik=${version}`, program: 'traefik', cached }, say);
}
