/**
 * A user's machine on the network of test hosts. Its builders have their own folders and network
 * namespace, and take Docker Hub's images from the hosts' mirror if there is one.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { findProgram } from '../../src/worker/system/programs.ts';
import { execute, Host, type Hosts, type Result, tscluster } from './hosts.ts';

/** `Hosts.down` ends it. */
export class Laptop {
  readonly dir: string;
  readonly #hosts: Hosts;
  readonly #host: Host;

  private constructor(hosts: Hosts) {
    this.#hosts = hosts;
    this.#host = new Host(hosts, 99);
    this.dir = this.#host.dir;
  }

  static async up(hosts: Hosts): Promise<Laptop> {
    const laptop = new Laptop(hosts);
    const { dir } = laptop;
    await laptop.#host.plug();
    const hub = (url: string) =>
      `[[registry]]\nprefix = "docker.io"\nlocation = "${new URL(url).host}"\ninsecure = true\n`;
    laptop.write({
      'storage.conf': `[storage]\ndriver = "vfs"\ngraphroot = "${dir}/storage"\nrunroot = "${dir}/run"\n`,
      'containers.conf': `[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\nlock_type = "file"\ntmp_dir = "${dir}/podman"\n[network]\nnetwork_config_dir = "${dir}/networks"\n`,
      'registries.conf': hosts.mirrors.slice(0, 1).map(hub).join(''),
    });
    return laptop;
  }

  write(files: Readonly<Record<string, string | Buffer>>): void {
    for (const [name, content] of Object.entries(files)) {
      mkdirSync(dirname(join(this.dir, name)), { recursive: true });
      writeFileSync(join(this.dir, name), content);
    }
  }

  /** It sees the folder `etc-docker` as `/etc/docker`, and starts a containerd of its own. */
  async startDocker(): Promise<void> {
    const settings = {
      hosts: [`unix://${this.#host.socket}`],
      bridge: 'none',
      iptables: false,
      'init-path': findProgram('tini-static'),
      'data-root': join(this.dir, 'docker'),
      'cgroup-parent': `/${this.#hosts.host(1).containerdNamespace}`,
      'registry-mirrors': this.#hosts.mirrors,
      'insecure-registries': [`${this.#hosts.outside}:5000`],
    };
    this.write({ 'etc-docker/daemon.json': JSON.stringify(settings) });
    const mounts = `mount --bind ${this.dir}/etc-docker /etc/docker && mount -t tmpfs none /run`;
    await this.#host.startEngine('unshare', [
      '--mount',
      'sh',
      '-c',
      `${mounts} && exec dockerd --exec-root ${this.dir}/exec`,
    ]);
    await this.ok('docker version');
  }

  stopDocker(): Promise<void> {
    return this.#host.stop();
  }

  /** A line of the shell, in {@link dir}. */
  run(line: string): Promise<Result> {
    const { dir, socket, namespace } = this.#host;
    const env = {
      PATH: process.env['PATH'],
      HOME: dir,
      TMPDIR: dir,
      DOCKER_HOST: `unix://${socket}`,
      TSCLUSTER_HOST: `unix://${this.#hosts.host(1).socket}`,
      CONTAINERS_CONF: join(dir, 'containers.conf'),
      CONTAINERS_STORAGE_CONF: join(dir, 'storage.conf'),
      CONTAINERS_REGISTRIES_CONF: join(dir, 'registries.conf'),
      BUILDAH_ISOLATION: 'chroot',
    };
    const script = `tscluster() { "${process.execPath}" "${tscluster}" "$@"; }; cd "$HOME" && ${line}`;
    return execute('nsenter', [`--net=/run/netns/${namespace}`, 'sh', '-c', script], { env });
  }

  /** Like {@link run}, but a failure throws; gives standard error and then standard output. */
  async ok(line: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(line);
    if (code !== 0) throw new Error(`${line}: ${stderr}${stdout}`);
    return stderr + stdout;
  }
}
