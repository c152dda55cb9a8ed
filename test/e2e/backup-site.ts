/** Hosts with a repository beside them, and programs that a test can hold at any step. */
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { delimiter, join } from 'node:path';
import { findProgram } from '../../src/worker/system/programs.ts';
import { debian13Path } from '../support/debian13.ts';
import { type S3Server, startMinio } from '../support/minio.ts';
import { execute, type Host, Hosts, type Result, until } from './hosts.ts';

export interface Setup {
  readonly restic: 'this system' | 'Debian 13';
  readonly storage: 'a local folder' | 'S3';
}

export const password = 'the-password-of-the-repository';
const hooked = ['restic', 'rsync', 'tar'] as const;

export function resticOf({ restic }: Pick<Setup, 'restic'>): string {
  return restic === 'Debian 13'
    ? join(debian13Path().split(delimiter)[0] ?? '', 'restic')
    : (findProgram('restic') ?? '');
}

export function envText(env: Readonly<Record<string, string>>): string {
  return Object.entries(env)
    .map(([name, value]) => `${name}='${value}'\n`)
    .join('');
}

/** Gives `push` the URL of the manager's own registry. */
export async function pushTo(
  { socket }: Pick<Host, 'socket'>,
  push: (registry: string) => Promise<void>,
): Promise<void> {
  const server = createServer((client) => {
    const daemon = connect(socket).on('error', () => client.destroy());
    client
      .on('error', () => daemon.destroy())
      .pipe(daemon)
      .pipe(client);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  await push(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).finally(() => server.close());
}

export class BackupSite {
  readonly hosts: Hosts;
  readonly env: Readonly<Record<string, string>> & { readonly RESTIC_REPOSITORY: string };
  readonly s3: S3Server | undefined;
  readonly #setup: Setup;

  constructor(hosts: Hosts, setup: Setup, s3: S3Server | undefined) {
    this.hosts = hosts;
    this.s3 = s3;
    this.#setup = setup;
    this.env = { RESTIC_REPOSITORY: join(hosts.dir, 'repository'), ...s3?.env('backups'), RESTIC_PASSWORD: password };
  }

  static async up(setup: Setup): Promise<BackupSite> {
    const hosts = await Hosts.up({ prefix: 'bak', network: '10.203.53', count: 7 });
    const s3 = setup.storage === 'S3' ? await startMinio(join(hosts.dir, 's3'), `${hosts.outside}:9000`) : undefined;
    return new BackupSite(hosts, setup, s3);
  }

  async down(): Promise<void> {
    await this.s3?.stop();
    await this.hosts.down();
  }

  /** Starts the daemon with programs that read the test's hook first. */
  async start(host: Host, begin = () => host.start()): Promise<void> {
    const bin = join(host.dir, 'bin');
    mkdirSync(bin, { recursive: true });
    for (const name of hooked) {
      const real = name === 'restic' ? resticOf(this.#setup) : findProgram(name);
      const script = `#!/bin/sh
host=${host.name} real=${real} hook=${this.#path(`${name}.hook`)}
hold() { touch ${this.#path('held')}; while [ -e $hook ]; do sleep 0.1; done; }
echo $$ > ${this.#path(`${name}.pid`)}
[ ! -e $hook ] || . $hook
exec $real "$@"
`;
      writeFileSync(join(bin, name), script, { mode: 0o755 });
    }
    const path = process.env['PATH'];
    process.env['PATH'] = `${bin}${delimiter}${path}`;
    await begin().finally(() => (process.env['PATH'] = path));
  }

  /** Shell that runs before the program. It has `$host`, `$real`, and `hold`, which waits for `unhook`. */
  hook(program: (typeof hooked)[number], script: string): void {
    writeFileSync(this.#path(`${program}.hook`), script);
  }

  unhook(): void {
    for (const name of ['held', ...hooked.map((one) => `${one}.hook`)]) rmSync(this.#path(name), { force: true });
  }

  async untilHeld(): Promise<void> {
    await until('a program is held', async () => existsSync(this.#path('held')) || undefined);
  }

  /** Of the one that began last. */
  resticPid(): number {
    return Number(readFileSync(this.#path('restic.pid'), 'utf8'));
  }

  /** A line of shell on a machine that has `restic.env` and restic, and no tscluster. */
  async byHand(line: string): Promise<Result> {
    const script = `set -eo pipefail; cd ${this.hosts.dir}; set -a; . ${this.envFile()}; restic() { ${resticOf(this.#setup)} --no-cache "$@"; }; ${line}`;
    return execute('bash', ['-c', script]);
  }

  envFile(changes: Readonly<Record<string, string>> = {}): string {
    writeFileSync(this.#path('restic.env'), envText({ ...this.env, ...changes }));
    return this.#path('restic.env');
  }

  #path(name: string): string {
    return join(this.hosts.dir, name);
  }
}
