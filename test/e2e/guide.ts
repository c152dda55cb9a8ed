/**
 * Follows pages of the documentation on real hosts: each command runs in a shell on the host that
 * the page names, or else on the laptop, and the last one of a block must print the text block that follows it.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Block, blocksOf, commandsOf, missingLines, sectionOf } from '../support/markdown.ts';
import { nodeTable, postponeBackups } from './cluster.ts';
import { execute, type Host, type Hosts, projectDir, type Result, tscluster, until } from './hosts.ts';
import type { Laptop } from './laptop.ts';

/** A reader repeats these until the cluster has caught up. All others must work at once. */
const repeatable =
  /^curl|^tscluster (exec|\w+ ls|stack services|service logs|access create|node (rm|readmit)|recover +#)/;

export interface GuideOptions {
  /** Runs the lines for which the page names no host. Otherwise the fourth host is the laptop. */
  readonly laptop?: Laptop;
  /** The path of a host's `tscluster`; by default that of this clone. */
  readonly command?: (host: Host) => string;
  /** Does what `apt-get install` does before it restarts the daemon. */
  readonly install?: (host: Host) => void;
}

/** The blocks of a page such as `docs/backup.md`, or of the section with this heading. */
export function blocksIn(page: string, heading?: string): readonly Block[] {
  const text = readFileSync(join(projectDir, page), 'utf8');
  return blocksOf(heading === undefined ? text : sectionOf(text, heading));
}

function settingsFile(host: Host): string {
  return join(host.dir, 'daemon.env');
}

export class Guide {
  readonly #hosts: Hosts;
  readonly #options: GuideOptions;
  readonly #home: string;
  readonly #boots = new Map<Host, number>();
  readonly #tokens = { manager: '', worker: '' };
  /** What the laptop's shell has exported so far. */
  #exports = '';

  constructor(hosts: Hosts, options: GuideOptions = {}) {
    this.#hosts = hosts;
    this.#options = options;
    this.#home = options.laptop?.dir ?? hosts.dir;
  }

  async follow(blocks: readonly Block[]): Promise<void> {
    for (const [at, block] of blocks.entries()) {
      if (block.kind === 'test') await this.#switchPower(block.text);
      if (['yaml', 'dockerfile'].includes(block.kind))
        writeFileSync(join(this.#home, /^# (\S+)/.exec(block.text)?.[1] ?? ''), block.text);
      const [commands, next] = [commandsOf(block), blocks[at + 1]];
      for (const command of commands)
        await this.run(
          command.host,
          command.line,
          command === commands.at(-1) && next?.kind === 'text' ? next.text : '',
        );
    }
  }

  /** One line, which must print `shown`, and exit with 0 or as its comment `# exits with N` says. */
  async run(named: string | undefined, line: string, shown = ''): Promise<void> {
    // Test hosts have no package manager, journal or firewall.
    if (named === undefined && /^(apt-get|journalctl|ufw|firewall-cmd) /.test(line)) return;
    const name = named ?? 'laptop';
    const host = this.#hostNamed(name);
    if (line === 'systemctl restart tscluster') return this.#restart(host);
    if (line.startsWith('apt-get ')) {
      if (this.#options.install === undefined) throw new Error(`there is no package for: ${line}`);
      this.#options.install(host);
      return this.#restart(host);
    }
    const attempt = async () => {
      const { code, stdout, stderr } = await this.#shell(name, this.#localize(line, host));
      const missing = missingLines(this.#localize(shown, host), stdout + stderr);
      if (code !== Number(/# exits with (\d+)/.exec(line)?.[1] ?? 0) || missing.length > 0)
        throw new Error(`${name}# ${line}\n${stdout}${stderr}exit code ${code}, missing lines: ${missing.join('\n')}`);
      return stdout;
    };
    const stdout = await (repeatable.test(line) ? until(line, attempt) : attempt());
    for (const role of ['manager', 'worker'] as const)
      this.#tokens[role] ||= new RegExp(`add a ${role}.*?(SWMTKN\\S+)`, 's').exec(stdout)?.[1] ?? '';
  }

  /** Does what the systemd unit does. */
  start(host: Host): Promise<void> {
    const file = settingsFile(host);
    const settings = existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n') : [];
    return host.startEngine('env', [
      ...[...settings, process.execPath, this.#command(host), 'daemon', ...host.daemonFlags],
      ...(this.#boots.has(host) ? ['--boot-id', `boot-${this.#boots.get(host)}`] : []),
    ]);
  }

  async #restart(host: Host): Promise<void> {
    await host.stop();
    await this.start(host);
    await until(`${host.name} is back`, async () => {
      const node = (await nodeTable(this.#hosts.host(1))).find(({ hostname }) => hostname === host.name);
      return (node?.status === 'Ready' && ['Leader', 'Reachable'].includes(node.manager)) || undefined;
    });
  }

  /** `power off host2 host3`, or `power on host2`. */
  async #switchPower(step: string): Promise<void> {
    const [, state, ...names] = step.split(' ');
    await Promise.all(
      names.map((name) => {
        const host = this.#hostNamed(name);
        this.#boots.set(host, (this.#boots.get(host) ?? 0) + 1);
        return state === 'off' ? host.losePower() : this.#restart(host);
      }),
    );
  }

  #shell(name: string, line: string): Promise<Result> {
    const { laptop } = this.#options;
    if (name === 'laptop' && line.startsWith('export ')) this.#exports += `${line}\n`;
    const exports = name === 'laptop' ? this.#exports : '';
    if (name === 'laptop' && laptop !== undefined) return laptop.run(exports + line);
    const host = this.#hostNamed(name);
    const script = `cd "$HOME"; PATH="${dirname(this.#command(host))}:$PATH"; ${exports}${line}`;
    return execute('nsenter', [`--net=/run/netns/${host.namespace}`, 'bash', '-o', 'pipefail', '-c', script], {
      env: {
        PATH: process.env['PATH'],
        HOME: this.#home,
        TSCLUSTER_HOST: `unix://${host.socket}`,
        NODE_COMPILE_CACHE: join(this.#hosts.dir, 'cache'),
      },
      input: `${this.#tokens.manager}\n`,
    });
  }

  #command(host: Host): string {
    return this.#options.command?.(host) ?? tscluster;
  }

  #hostNamed(name: string): Host {
    return this.#hosts.host(
      name === 'laptop' ? Math.min(4, this.#hosts.hosts.length) : Number(name.replace('host', '')),
    );
  }

  /** Replaces the names, addresses, paths and times of the pages by those of the test hosts. */
  #localize(text: string, host: Host): string {
    return text
      .replace(/ssh:\/\/\w+@(host\d)/g, (_, name) => `unix://${this.#hostNamed(name).socket}`) // they have no sshd
      .replace(/\bhost(\d)/g, 'n$1')
      .replace(/--backup-schedule "[^"]*"/, `--backup-schedule "${postponeBackups.at(-1)}"`)
      .replaceAll('192.0.2.', `${this.#hosts.options.network}.`)
      .replaceAll('MANAGER_TOKEN', this.#tokens.manager)
      .replaceAll('WORKER_TOKEN', this.#tokens.worker)
      .replaceAll('/run/tscluster/tscluster.sock', host.socket)
      .replaceAll('/var/lib/tscluster', join(host.dir, 'data'))
      .replaceAll('/etc/tscluster/daemon.env', settingsFile(host));
  }
}
