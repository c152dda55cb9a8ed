/** The operator's commands on services. None of them gives data up. */
import { ClusterError } from '../../../src/lib/errors.ts';
import type { Service } from '../../../src/model/objects.ts';
import type { Mount, ServiceSpec } from '../../../src/model/spec.ts';
import { databaseFolder } from '../files.ts';
import { allowSharedNode, needsOwnNode, shapeNames, shapes, withPlacement } from '../shapes.ts';
import type { Terminal } from './terminal.ts';

export const scheduleLabel = 'tscluster.schedule';
const oneNode = { 'tscluster.one-node': 'true' };
const usersMax = 3;
/** The set-up runs it on three of the five nodes. */
const neighbour = 'service-0';
/** No registry has it. */
export const brokenImage = 'registry.example/broken:1';

/** The services of one application share its first volume. */
interface Application {
  readonly name: string;
  readonly mounts: readonly Mount[];
  /** More replicas would rightly get a folder on each node. */
  readonly replicasMax: number;
}

const volume = (Source: string, Target: string): Mount => ({ Type: 'volume', Source, Target });

const applications: readonly Application[] = [
  { name: 'db', mounts: [volume('data', databaseFolder), volume('wal', '/wal')], replicasMax: 1 },
  { name: 'web', mounts: [volume('uploads', '/uploads')], replicasMax: 1 },
  { name: 'site', mounts: [{ ...volume('pages', '/pages'), VolumeOptions: { Labels: oneNode } }], replicasMax: 3 },
  { name: 'shards', mounts: [volume('shard-{{.Task.Slot}}', '/shard')], replicasMax: 3 },
];

export class ServiceCommands {
  readonly #terminal: Terminal;
  /** It fits every writer, because writers that are pinned apart rightly get a folder each. */
  readonly commonHost: string;
  /** Few, so that the commands of a run meet the same volumes. */
  readonly #applications: readonly Application[];
  /** The ids of the services that the operator has ever tried to stop. */
  readonly stopped = new Set<string>();
  #count = 0;
  #hasLargeService = false;

  constructor(terminal: Terminal) {
    this.#terminal = terminal;
    this.commonHost = terminal.anyHost();
    this.#applications = [1, 2].flatMap(() => terminal.pick(applications) ?? []);
    for (const { executor } of terminal.world.agents)
      executor.failImage(brokenImage, new ClusterError('not_found', 'No such image'));
  }

  /** The first service of an application, or one that shares its volume. */
  async create(kind: 'service' | 'job' | 'schedule'): Promise<void> {
    const terminal = this.#terminal;
    const application = terminal.pick(this.#applications);
    const users = terminal.services.filter((service) => applicationOf(service) === application);
    if (application === undefined || users.length >= usersMax) return;
    const ReadOnly = users.length > 0 && terminal.oneIn(3);
    const Mounts = application.mounts.slice(0, terminal.between(1, 3)).map((mount) => ({ ...mount, ReadOnly }));
    const Replicas = terminal.between(1, application.replicasMax);
    const Order = terminal.oneIn(3) ? 'start-first' : 'stop-first';
    const FailureAction = terminal.oneIn(4) ? 'rollback' : 'pause';
    const spec: ServiceSpec = {
      // Names return, as after `stack rm`.
      Name: `${application.name}-${terminal.between(1, 2 * usersMax)}`,
      Labels: {
        'tscluster.drain-delay': `${terminal.between(0, 3)}s`,
        ...(kind === 'schedule' && { [scheduleLabel]: '* * * * *' }),
      },
      TaskTemplate: {
        ContainerSpec: { Image: `registry.example/${application.name}-${++this.#count}:1`, Mounts },
        RestartPolicy: { Condition: 'any', Delay: terminal.between(0, 2) * 1e9 },
        Placement: { Constraints: terminal.oneIn(3) ? this.#constraints(ReadOnly) : [] },
      },
      ...(kind === 'service'
        ? { Mode: { Replicated: { Replicas } }, UpdateConfig: { Order, FailureAction } }
        : { Mode: { ReplicatedJob: {} } }),
    };
    if (kind !== 'service') return this.#create(kind, spec);
    await this.#create(users.length > 0 ? 'share' : kind, this.#drawShape(spec));
  }

  /** Gives two of three services one of the usual shapes. */
  #drawShape(plain: ServiceSpec): ServiceSpec {
    const terminal = this.#terminal;
    // Two large services with one volume could never run.
    const shape = terminal.pick(shapeNames.filter((one) => one !== 'large reservation' || !this.#hasLargeService));
    if (shape === undefined || terminal.oneIn(3)) return plain;
    this.#hasLargeService ||= shape === 'large reservation';
    terminal.world.trace(`operator: ${plain.Name} has the shape "${shape}"`);
    const spec = shapes[shape](plain, { number: ++this.#count, other: neighbour });
    // The new task would rightly wait for the old one's port or memory.
    const stopsFirst = shape === 'host port' || shape === 'large reservation';
    return stopsFirst ? { ...spec, UpdateConfig: { ...spec.UpdateConfig, Order: 'stop-first' } } : spec;
  }

  async deploy(service: Service, isBroken = false, Labels = service.spec.Labels): Promise<void> {
    const { TaskTemplate } = service.spec;
    const Image = isBroken ? brokenImage : `registry.example/release-${++this.#count}:1`;
    const ContainerSpec = { ...TaskTemplate.ContainerSpec, Image, Env: [`ROUND=${++this.#count}`] };
    const change = { Labels, TaskTemplate: { ...TaskTemplate, ContainerSpec } };
    await this.update(isBroken ? 'deploy a broken' : 'deploy', service, change);
  }

  /** A release whose new code waits for a job, which may fail. */
  async migrate(service: Service, isBroken: boolean): Promise<void> {
    if (service.spec.Mode.Replicated === undefined) return;
    const Name = `migrate-${applicationOf(service)?.name ?? 'other'}`;
    const job = this.#terminal.view?.serviceByName(Name);
    const ContainerSpec = { Image: isBroken ? brokenImage : 'registry.example/migrate:1' };
    const TaskTemplate = { ContainerSpec, RestartPolicy: { Condition: 'none' } } as const;
    const Labels = { 'tscluster.depends-on': `${neighbour}=service_healthy` };
    if (job !== undefined) await this.deploy(job, isBroken);
    else await this.#create('migrate', { Name, Labels, Mode: { ReplicatedJob: {} }, TaskTemplate });
    const dependsOn = { 'tscluster.depends-on': `${Name}=service_completed_successfully` };
    await this.deploy(service, false, { ...service.spec.Labels, ...dependsOn });
  }

  /** Deploys a good release in place of one that has failed. False: waiting will do. */
  mend(name: string): Promise<void> | false {
    const service = this.#terminal.view?.serviceByName(name);
    if (service === undefined) return false;
    const { ContainerSpec, RestartPolicy } = service.spec.TaskTemplate;
    const isOver = RestartPolicy?.Condition === 'none' || service.updateStatus?.state.endsWith('paused') === true;
    return (isOver || ContainerSpec.Image === brokenImage) && this.deploy(service);
  }

  /** Mends the dependency on which a write was dropped, and asks for a release with its labels again. */
  async repeatDropped({ id, next }: Service): Promise<void> {
    await this.mend(next.failure.dependency ?? '');
    const service = this.#terminal.view?.get('service', id);
    if (service !== undefined) await this.deploy(service, false, (next.spec ?? service.spec).Labels);
  }

  async rollBack({ id, meta, spec }: Service): Promise<void> {
    this.#terminal.world.files.recall(spec.Name);
    const request = { id, version: meta.version, spec, rollback: true };
    await this.#terminal.call(`roll ${spec.Name} back`, 'service.update', request);
  }

  async rename(service: Service): Promise<void> {
    const spec = { ...service.spec, Name: `${applicationOf(service)?.name ?? 'other'}-renamed-${++this.#count}` };
    const Constraints = this.#constraints(onlyReads(service));
    const { TaskTemplate } = this.#terminal.oneIn(3) ? withPlacement(spec, { Constraints }) : spec;
    if (await this.remove(service)) await this.#create('rename', { ...spec, TaskTemplate });
  }

  async remove({ id, spec }: Service): Promise<boolean> {
    const isDone = (await this.#terminal.call(`remove ${spec.Name}`, 'service.remove', { id })) === 'done';
    if (isDone) this.#terminal.world.files.dismiss(spec.Name);
    return isDone;
  }

  async act(verb: 'stop' | 'start' | 'restart', { id, spec }: Service): Promise<void> {
    const { files } = this.#terminal.world;
    if (verb === 'stop') this.stopped.add(id);
    else files.recall(spec.Name);
    const outcome = await this.#terminal.call(`${verb} ${spec.Name}`, 'service.act', { verb, of: 'service', id });
    if (verb === 'stop' && outcome === 'done') files.dismiss(spec.Name);
    if (verb === 'start' && outcome === 'refused') await this.#removeSecondServer(id);
  }

  async scale(service: Service, wanted?: number): Promise<void> {
    if (service.spec.Mode.Replicated === undefined) return;
    const Replicas = wanted ?? this.#terminal.between(0, applicationOf(service)?.replicasMax ?? 1);
    const isDone = await this.update('scale', service, { Mode: { Replicated: { Replicas } } });
    if (isDone && Replicas === 0) this.#terminal.world.files.dismiss(service.spec.Name);
    if (!isDone) await this.#removeSecondServer(service.id);
  }

  /** Another database has taken the volume while this one did not run, so one of them has to go. */
  async #removeSecondServer(id: string): Promise<void> {
    const service = this.#terminal.view?.get('service', id);
    if (service !== undefined && /two database servers/i.test(this.#terminal.lastSaid)) await this.remove(service);
  }

  async constrain(service: Service): Promise<void> {
    const Constraints = this.#constraints(onlyReads(service));
    await this.update('constrain', service, withPlacement(service.spec, { Constraints }));
  }

  /** With a broken release, the update would roll back to the constraints again and again. */
  async unconstrain(service: Service): Promise<void> {
    const isBroken = service.spec.TaskTemplate.ContainerSpec.Image === brokenImage;
    const isRolledBack = service.updateStatus?.state.startsWith('rollback') === true;
    if (isBroken && isRolledBack) return this.deploy(service);
    const spec = needsSeveralNodes(service) ? allowSharedNode(service.spec) : service.spec;
    await this.update('unconstrain', service, withPlacement(spec, { Constraints: [] }));
  }

  async startRun(): Promise<void> {
    const job = this.#terminal.pick(this.#terminal.services.filter(({ spec }) => scheduleLabel in spec.Labels));
    if (job !== undefined) await this.#terminal.call(`run ${job.spec.Name}`, 'service.startRun', { id: job.id });
  }

  async update(what: string, { id, meta, spec: before }: Service, change: Partial<ServiceSpec>): Promise<boolean> {
    const spec = { ...before, ...change };
    this.#terminal.world.files.recall(spec.Name);
    const request = { id, version: meta.version, spec };
    return (await this.#terminal.call(`${what} ${summaryOf(spec)}`, 'service.update', request)) === 'done';
  }

  async #create(what: string, spec: ServiceSpec): Promise<void> {
    await this.#terminal.call(`${what} ${summaryOf(spec)}`, 'service.create', { spec });
  }

  #constraints(isReader: boolean): readonly string[] {
    const host = this.#terminal.anyHost();
    if (this.#terminal.oneIn(3)) return [`node.hostname==${isReader ? host : this.commonHost}`];
    return host === this.commonHost ? [] : [`node.hostname!=${host}`];
  }
}

/** Whether the operator's own wishes may leave one of its tasks without a node. */
export function isConstrained(service: Service): boolean {
  return Boolean(service.spec.TaskTemplate.Placement?.Constraints?.length) || needsSeveralNodes(service);
}

/** Too few hosts may be left, or a command may have put the files of two replicas on one. */
function needsSeveralNodes({ spec }: Service): boolean {
  return needsOwnNode(spec) && (spec.Mode.Replicated?.Replicas ?? 0) > 1;
}

function applicationOf({ spec }: Service): Application | undefined {
  return applications.find(({ name }) => spec.Name.startsWith(`${name}-`));
}

function onlyReads({ spec }: Service): boolean {
  return spec.TaskTemplate.ContainerSpec.Mounts?.[0]?.ReadOnly === true;
}

function summaryOf({ Name, Mode, TaskTemplate, UpdateConfig }: ServiceSpec): string {
  const mounts = TaskTemplate.ContainerSpec.Mounts?.map(({ Source, ReadOnly }) => `${Source}${ReadOnly ? ':ro' : ''}`);
  const size = Mode.Replicated === undefined ? 'job' : `${Mode.Replicated.Replicas} ${UpdateConfig?.Order}`;
  return `${Name} (${[size, ...(mounts ?? []), ...(TaskTemplate.Placement?.Constraints ?? [])].join(' ')})`;
}
