/** MinIO, a real S3 server, which Debian does not package. `scripts/setup peer` takes it from conda-forge. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { installFromConda } from './conda.ts';

const version = '2025.01.20.14.49.07';
const cached = fileURLToPath(new URL(`../../.cache/minio-${version}`, import.meta.url));

/** For `skipIf`, and says so. */
export function lacksMinio(): boolean {
  if (existsSync(cached)) return false;
  process.stderr.write('Tests with S3 are skipped. With micromamba on the PATH, this gets it: scripts/setup peer\n');
  return true;
}

/** Does nothing if it is there. Returns why it could not be had, if so. */
export function installMinio(say: (text: string) => void): string | undefined {
  if (existsSync(cached)) return undefined;
  return installFromConda({ spec: `minio-server=${version}`, program: 'minio', cached }, say);
}

export interface S3Server {
  /** The variables with which restic reaches a bucket. */
  env(bucket: string): { readonly RESTIC_REPOSITORY: string } & Readonly<Record<string, string>>;
  signal(name: NodeJS.Signals): void;
  stop(): Promise<void>;
}

/** `addr`: `HOST:PORT`. */
export async function startMinio(folder: string, addr: string): Promise<S3Server> {
  const keys = { AWS_ACCESS_KEY_ID: 'tester-of-backups', AWS_SECRET_ACCESS_KEY: 'the-secret-of-s3' };
  const env = {
    HOME: folder,
    MINIO_ROOT_USER: keys.AWS_ACCESS_KEY_ID,
    MINIO_ROOT_PASSWORD: keys.AWS_SECRET_ACCESS_KEY,
    // It would ask its makers for a later version.
    MINIO_UPDATE: 'off',
    MINIO_BROWSER: 'off',
    // Allows a folder on the system's disk.
    MINIO_CI_CD: '1',
  };
  const child = spawn(cached, ['server', '--quiet', '--address', addr, `${folder}/drive`], { env, stdio: 'ignore' });
  const ended = once(child, 'exit');
  const isReady = () =>
    fetch(`http://${addr}/minio/health/cluster`).then(
      ({ ok }) => ok,
      () => false,
    );
  while (!(await isReady())) {
    if (child.exitCode !== null) throw new Error(`MinIO ended with ${child.exitCode}`);
    await pause(100);
  }
  return {
    env: (bucket) => ({ RESTIC_REPOSITORY: `s3:http://${addr}/${bucket}`, ...keys }),
    signal: (name) => void child.kill(name),
    async stop() {
      child.kill('SIGKILL');
      await ended;
    },
  };
}
