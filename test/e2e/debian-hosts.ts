/** Makes each test host a Debian server with its own systemd, apt, sshd and containerd, on this machine's kernel. */
import { createHash } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeFiles } from '../../scripts/package/tree.ts';
import { hostPrograms } from '../../src/worker/system/programs.ts';
import { type Host, type Hosts, must, projectDir, until } from './hosts.ts';
import { SshHosts } from './ssh-hosts.ts';
import { masked, Root } from './systemd-root.ts';

const cache = '/var/cache/tscluster-test-debian-hosts';

/** Returns the folder of the system that all hosts begin with. A machine builds it once. */
async function findSystem(): Promise<string> {
  const script = join(projectDir, 'test/e2e/debian-root.sh');
  const packages = [...new Set(hostPrograms.map((program) => program.package))].sort();
  const digest = createHash('sha256').update(readFileSync(script)).update(packages.join()).digest('hex');
  const folder = join(cache, digest.slice(0, 12));
  if (existsSync(folder)) return folder;
  mkdirSync(cache, { recursive: true });
  const draft = mkdtempSync(join(cache, 'draft-'));
  try {
    chmodSync(draft, 0o755);
    await must('bash', [script, draft, ...packages]);
    renameSync(draft, folder);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return folder;
}

export class DebianHosts {
  readonly roots: Root[] = [];
  /** The user's shell. */
  readonly laptop: SshHosts;
  readonly #hosts: Hosts;

  constructor(hosts: Hosts) {
    this.#hosts = hosts;
    this.laptop = new SshHosts(hosts);
  }

  /** The addresses of all hosts, as `install` takes them. */
  get urls(): string {
    return this.#hosts.hosts.map(({ name }) => `ssh://admin@${name}`).join(' ');
  }

  async boot(): Promise<void> {
    const system = await findSystem();
    await this.laptop.prepareClient();
    for (const host of this.#hosts.hosts) await this.#bootHost(host, system);
  }

  /** Call this before `Hosts.down`. */
  async halt(): Promise<void> {
    for (const root of this.roots) await root.halt('power cut');
  }

  async #bootHost(host: Host, system: string): Promise<void> {
    const { dir, mirrors } = this.#hosts;
    const root = new Root(system, host);
    this.roots.push(root);
    writeFiles(root.folder, {
      'etc/hostname': `${host.name}\n`,
      'etc/hosts': `127.0.0.1 localhost ${host.name}\n`,
      'etc/ssh/ssh_host_ed25519_key': readFileSync(join(dir, 'key')),
      'etc/ssh/ssh_host_ed25519_key.pub': readFileSync(join(dir, 'key.pub')),
      'etc/tscluster/daemon.env': `TSCLUSTER_REGISTRY_MIRRORS=${mirrors.join()}\n`,
      'home/admin/.ssh/authorized_keys': readFileSync(join(dir, 'key.pub')),
    });
    await must('chroot', [root.folder, '/usr/bin/systemctl', '-q', 'mask', ...masked.split(' '), 'apparmor']);
    await root.boot();
    await until('sshd answers', () => must(join(dir, 'bin/ssh'), [`admin@${host.name}`, 'true']));
  }
}
