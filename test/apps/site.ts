/** Three managers that run the apps, and what their operator and their clients can do. */
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { request as http, type IncomingMessage } from 'node:http';
import { request as https } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { stringify } from 'yaml';
import { pushTo } from '../e2e/backup-site.ts';
import { beCalm, formCluster, nodeTable, running } from '../e2e/cluster.ts';
import { execute, type Host, Hosts, type HostsOptions, hangMs, type Result, tscluster, until } from '../e2e/hosts.ts';
import { buildImages, pushImages } from './images.ts';
import { type Edit, folderOf, readStack, type StackFile, type StackName } from './stacks.ts';

export interface Request {
  readonly method?: string;
  readonly body?: string;
  readonly limitMs?: number;
  /** By default, the reachable hosts take turns. */
  readonly via?: Pick<Host, 'name' | 'address'>;
}

export interface SiteOptions extends Omit<HostsOptions, 'count'> {
  /** Further hosts, whose daemons do not run yet. */
  readonly spares?: number;
  /** False: the images are pushed to the managers. */
  readonly hasRegistry?: boolean;
  /** By default encrypted, which takes much CPU where the kernel has no WireGuard. */
  readonly dataPath?: 'plain' | 'encrypted';
}

export class Site {
  readonly hosts: Hosts;
  /** Hosts that neither the operator nor the clients ask, as behind a balancer. */
  readonly unreachable = new Set<Host>();
  /** Each stack's file, with the edits that were deployed. */
  readonly #files = new Map<StackName, StackFile>();
  readonly #previous = new Map<StackName, StackFile>();
  #ca: string | undefined;
  #turn = 0;

  private constructor(hosts: Hosts) {
    this.hosts = hosts;
    for (const spare of hosts.hosts.slice(3)) this.unreachable.add(spare);
  }

  /** A cluster with nothing deployed, and a registry with the images of `stacks`. */
  static async up(
    { spares = 0, hasRegistry = true, dataPath = 'encrypted', ...options }: SiteOptions,
    stacks: readonly StackName[],
  ): Promise<Site> {
    await buildImages(stacks);
    const hosts = await Hosts.up({ ...options, count: 3 + spares });
    try {
      if (hasRegistry) hosts.mirrors = [await hosts.startRegistry()];
      await formCluster(hosts, 3, 3, ['--data-path', dataPath]);
      await hosts.host(1).ok(beCalm);
      const push = async (registry: string) => {
        for (const stack of stacks) await pushImages(registry, stack);
      };
      await (hasRegistry ? push(hosts.mirrors[0]) : pushTo(hosts.host(1), push));
    } catch (error) {
      await hosts.down();
      throw error;
    }
    return new Site(hosts);
  }

  /** KEEP=1 leaves the hosts running, until the next run. */
  async down(): Promise<void> {
    if (process.env['KEEP'] !== '1') await this.hosts.down();
  }

  get reachable(): readonly Host[] {
    return this.hosts.hosts.filter((host) => !this.unreachable.has(host));
  }

  get manager(): Host {
    return this.reachable[0] ?? this.hosts.host(1);
  }

  /** Deploys a copy of the stack's folder, and waits. If that succeeds, later deploys keep the edit. */
  async tryDeploy(stack: StackName, edit?: Edit, ...flags: string[]): Promise<Result> {
    const before = this.#fileOf(stack);
    const file = structuredClone(before);
    for (const service of Object.values(file.services)) service['image'] = `${stack}/${service.build.target}`;
    edit?.(file);
    const folder = join(this.hosts.dir, 'stacks', stack);
    const path = join(folder, 'compose.yaml');
    cpSync(folderOf(stack), folder, { recursive: true });
    writeFileSync(path, stringify(file, { version: '1.1' }));
    // As on a laptop, only the client has the folder at this path.
    const hidden = `${folder}-client`;
    mkdirSync(hidden, { recursive: true });
    const script = `mount --bind ${folder} ${hidden} && cd ${hidden} && exec "$@"`;
    const cli = [process.execPath, tscluster, 'stack', 'deploy', '--detach=false', ...flags, stack];
    const env = { ...process.env, DB_PASSWORD: "it's a \\ test", TSCLUSTER_HOST: `unix://${this.manager.socket}` };
    // A deploy waits for its services one after the other, and each may be slow on a busy machine.
    const options = { env, timeoutMs: 3 * hangMs };
    const result = await execute('unshare', ['--mount', 'sh', '-c', script, 'sh', ...cli], options);
    this.#previous.set(stack, before);
    if (result.code === 0) this.#files.set(stack, file);
    return result;
  }

  /** Like {@link tryDeploy}, but a failure throws; gives all output. */
  async deploy(stack: StackName, edit?: Edit, ...flags: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.tryDeploy(stack, edit, ...flags);
    if (code !== 0) throw new Error(`the deploy of ${stack} ended with ${code}:\n${stdout.slice(-2_000)}${stderr}`);
    return stdout + stderr;
  }

  async rollBack(stack: StackName): Promise<void> {
    await this.manager.ok(['stack', 'rollback', stack]);
    this.#files.set(stack, this.#previous.get(stack) ?? readStack(stack));
  }

  #fileOf(stack: StackName): StackFile {
    return this.#files.get(stack) ?? readStack(stack);
  }

  /** The present name of the first service that runs this stage of the Dockerfile. */
  serviceOf(stack: StackName, stage: string): string {
    const { services } = this.#fileOf(stack);
    return `${stack}_${Object.keys(services).find((key) => services[key].build.target === stage)}`;
  }

  /** The hosts of its running tasks. */
  async hostsOf(service: string): Promise<readonly Host[]> {
    const tasks = await running(this.manager, service);
    return this.hosts.hosts.filter(({ name }) => tasks.some(({ node }) => node === name));
  }

  /** Runs a program in a task. A failure throws, with all output. */
  async exec(task: string, ...command: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.manager.cli(['exec', task, ...command]);
    if (code !== 0) throw new Error(`${command.join(' ')} in ${task} ended with ${code}: ${stdout}${stderr}`);
    return stdout;
  }

  /** Waits until all nodes are ready, and each service but a job has its replicas. */
  async settled(stacks: readonly StackName[] = [...this.#files.keys()]): Promise<void> {
    await until('all services run', async () => {
      await sleep(500);
      for (const { hostname, status } of await nodeTable(this.manager))
        if (status !== 'Ready') throw new Error(`${hostname} is ${status}`);
      for (const stack of stacks) {
        for (const [key, { deploy, restart, 'x-schedule': schedule }] of Object.entries(this.#fileOf(stack).services)) {
          const wanted = restart === 'no' || schedule ? 0 : (deploy?.['replicas'] ?? 1);
          const { length } = await running(this.manager, `${stack}_${key}`);
          if (length !== wanted) throw new Error(`${stack}_${key} has ${length} tasks`);
        }
      }
      return true;
    });
  }

  /** The root that signs the certificates of routes. */
  async ca(): Promise<string> {
    this.#ca ??= await this.manager.ok(['route', 'ca']);
    return this.#ca;
  }

  /** One request on a new connection. The URL's name is not looked up. Any status but 2xx throws. */
  async ask(url: string, { method = 'GET', body, limitMs = 10_000, via }: Request = {}): Promise<string> {
    const { protocol, hostname, port, pathname, search } = new URL(url);
    const host = via ?? this.reachable[this.#turn++ % this.reachable.length] ?? this.manager;
    const isSecure = protocol === 'https:';
    const options = {
      host: host.address,
      port,
      method,
      path: pathname + search,
      headers: { host: hostname, 'content-type': 'application/json' },
      ca: isSecure ? await this.ca() : undefined,
      agent: false,
      signal: AbortSignal.timeout(limitMs),
    };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      (isSecure ? https : http)(options, resolve).on('error', reject).end(body);
    });
    const answer = await text(response);
    const { statusCode = 0 } = response;
    if (statusCode >= 300)
      throw Object.assign(new Error(`${method} ${url} at ${host.name}: status ${statusCode}`), { statusCode });
    return answer;
  }

  /** For the report of a failed step. */
  async describe(): Promise<string> {
    const tasks = [...this.#files.keys()].map((stack) => ['stack', 'ps', '--no-trunc', '--format', taskFormat, stack]);
    const commands = [['node', 'ls'], ['service', 'ls'], ['volume', 'ls'], ...tasks];
    const results = await Promise.all(commands.map((command) => this.manager.cli(command)));
    return results.map(({ stdout, stderr }) => stdout + stderr).join('\n');
  }
}

const taskFormat = '{{.Name}} {{.Node}} {{.DesiredState}} {{.CurrentState}} {{.Error}}';
