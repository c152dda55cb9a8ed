/**
 * Today's client of Docker, so that tests meet it where the distribution has an older one.
 * `scripts/setup peer` takes it from conda-forge.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findProgram } from '../../src/worker/system/programs.ts';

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
  const micromamba = findProgram('micromamba');
  if (micromamba === undefined) return 'micromamba is not on the PATH';
  say(`installing Docker's client ${version} in .cache`);
  mkdirSync(dirname(cached), { recursive: true });
  const draft = mkdtempSync(`${cached}-`);
  try {
    const prefix = join(draft, 'prefix');
    const args = ['create', '-y', '-q', '-p', prefix, '--override-channels', '-c', 'conda-forge'];
    const { status, stderr, error } = spawnSync(micromamba, [...args, `docker-cli=${version}`], { encoding: 'utf8' });
    if (status !== 0) return error?.message ?? stderr.slice(-500);
    renameSync(join(prefix, 'bin/docker'), cached); // it needs only the system's C library
    return undefined;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}
