/**
 * Today's client of Docker, so that tests meet it where the distribution has an older one.
 * `scripts/setup peer` takes it from conda-forge.
 */

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { findProgram } from '../../src/worker/system/programs.ts';
import { installFromConda } from './conda.ts';

const version = '29.5.2';
const cached = fileURLToPath(new URL(`../../.cache/docker-${version}`, import.meta.url));

export interface DockerClient {
  readonly name: string;
  /** Undefined: there is none, and its tests are skipped. */
  readonly path: string | undefined;
}

/** The machine's client, and a new one unless the machine's is. Says so if that one is missing. */
export function dockerClients(): readonly DockerClient[] {
  const own = { name: "the machine's docker", path: findProgram('docker') };
  if (isNew(own.path)) return [own];
  const path = existsSync(cached) ? cached : undefined;
  if (path === undefined) {
    const how = 'With micromamba on the PATH, this gets it: scripts/setup peer';
    process.stderr.write(`Tests are skipped: Docker's client ${version} is not in .cache. ${how}\n`);
  }
  return [own, { name: `docker ${version}`, path }];
}

function isNew(path: string | undefined): boolean {
  const said = path === undefined ? '' : spawnSync(path, ['--version'], { encoding: 'utf8' }).stdout;
  return Number(/version (\d+)/.exec(said)?.[1]) >= Number.parseInt(version, 10);
}

/** Does nothing if it is there. Returns why it could not be had, if so. */
export function installDockerClient(say: (text: string) => void): string | undefined {
  if (existsSync(cached) || isNew(findProgram('docker'))) return undefined;
  return installFromConda({ spec: `docker-cli=${version}`, program: 'docker', cached }, say);
}
