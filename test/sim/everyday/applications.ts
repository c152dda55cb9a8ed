/** The rows of the table: each shape with and without volumes, jobs, and every file in `stacks/`. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'vitest';
import { parse } from 'yaml';
import { stackLabel } from '../../../src/model/services/labels.ts';
import type { ServiceSpec } from '../../../src/model/spec.ts';
import { specOf } from '../run.ts';
import { endingShapes, type Shape, shapeNames, shapes } from '../shapes.ts';
import { releaseVariable, type SmallCluster, stack } from './cluster.ts';

export interface Application {
  readonly name: string;
  /** The cluster has this many nodes: one for each replica of the largest service, and at least two. */
  readonly nodes: number;
  create(cluster: SmallCluster): Promise<unknown>;
  /** Deploys release 2. */
  update(cluster: SmallCluster): Promise<unknown>;
  rollBack(cluster: SmallCluster): Promise<unknown>;
}

const stacks = fileURLToPath(new URL('../../../stacks', import.meta.url));
const besideDb = { number: 1, other: 'db' };

export function listApplications(): readonly Application[] {
  const db = buildSpec('db', 1, ['data']);
  const job = { ReplicatedJob: {} };
  const nightly = buildSpec('dump', job, ['data', 'dumps'], { 'tscluster.schedule': '30 3 * * *' });
  const migrated = buildSpec('db', 1, ['data'], { 'tscluster.depends-on': 'migrate=service_completed_successfully' });
  const after = (list: string) => ({ 'tscluster.depends-on': list });
  const chain = [
    shapes['health check'](db, besideDb),
    buildSpec('migrate', job, [], after('db=service_healthy')),
    buildSpec('api', 2, [], after('db=service_healthy,migrate=service_completed_successfully')),
    buildSpec('edge', { Global: {} }, [], after('api=service_started')),
  ];
  return [
    fromSpecs('chain of dependencies', chain),
    fromSpecs('affinity, on a shared volume', [shapes.affinity(buildSpec('agent', 1, ['data']), besideDb), db]),
    fromSpecs('affinity, global', [db, shapes.affinity(buildSpec('agent', { Global: {} }, []), besideDb)]),
    fromSpecs('host port, global', [shapes['host port'](buildSpec('edge', { Global: {} }, []), besideDb)]),
    fromSpecs('scheduled job', [db, nightly]),
    fromSpecs('migration job', [buildSpec('migrate', job, ['data']), migrated]),
    ...readdirSync(stacks, { recursive: true })
      .filter((path) => /\.ya?ml$/.test(path))
      .sort()
      .flatMap(fromStackFile),
    ...shapeNames.flatMap((shape) => listVariants(shape, db)),
    ...Object.entries(endingShapes).map(([name, shape]) =>
      fromSpecs(name, [shape(buildSpec('worker', 2, ['queue-{{.Task.Slot}}']))]),
    ),
  ];
}

function listVariants(shape: Shape, db: ServiceSpec): readonly Application[] {
  const others = ['affinity', 'anti-affinity', 'dependency'].includes(shape) ? [db] : [];
  const member = buildSpec('member', 2, ['member-{{.Task.Slot}}']);
  const web = buildSpec('web', 2, []);
  // As in Swarm, start-first needs the port and the memory twice.
  const Order = ['host port', 'large reservation'].includes(shape) ? 'stop-first' : 'start-first';
  const config = { ...web.UpdateConfig, Order };
  return [
    fromSpecs(shape, [...others, shapes[shape]({ ...web, UpdateConfig: config, RollbackConfig: config }, besideDb)]),
    fromSpecs(`${shape}, with volumes`, [...others, shapes[shape](member, besideDb)]),
  ];
}

function buildSpec(name: string, mode: number | ServiceSpec['Mode'], volumes: string[], labels = {}): ServiceSpec {
  const Mode = typeof mode === 'number' ? { Replicated: { Replicas: mode } } : mode;
  const config = { Parallelism: 1, Monitor: 0.5e9 };
  const spec = specOf(name, volumes, [], { Mode, Labels: { [stackLabel]: stack, ...labels } });
  spec.TaskTemplate.ContainerSpec.Env = [`${releaseVariable}=1`];
  return Mode.ReplicatedJob === undefined ? { ...spec, UpdateConfig: config, RollbackConfig: config } : spec;
}

function fromSpecs(name: string, specs: readonly ServiceSpec[]): Application {
  const onEach = (command: string) => async (cluster: SmallCluster) => {
    for (const { Name } of specs) await cluster.sh(`service ${command} ${Name}`);
  };
  return {
    name,
    nodes: 2,
    async create(cluster) {
      // As Docker's deploy of the stack would. Without `sent`, a service awaits a new migration.
      for (const [at, spec] of specs.entries()) {
        const sent = specs.slice(0, at).map(({ Name }) => Name);
        expect(await cluster.call('service.create', { spec, sent })).toBe('');
      }
    },
    update: onEach(`update --no-resolve-image --env-add ${releaseVariable}=2`),
    rollBack: onEach('rollback'),
  };
}

/** The file is deployed as it is. A second one names the release, and an image in place of each build. */
function fromStackFile(path: string): readonly Application[] {
  const { services, secrets = {} } = parse(readFileSync(join(stacks, path), 'utf8'), { merge: true });
  if (services === undefined) return [];
  const deploy = (cluster: SmallCluster, release: number) => {
    const overrides = Object.entries(services).map(([key, { image = `registry.example/${key}:1` }]) => [
      key,
      { image, environment: { [releaseVariable]: String(release) } },
    ]);
    writeFileSync(join(cluster.shell.dir, 'release.yml'), JSON.stringify({ services: Object.fromEntries(overrides) }));
    const files = `--env-file passwords -c '${join(stacks, path)}' -c release.yml`;
    return cluster.sh(`stack deploy --resolve-image never ${files} ${stack}`);
  };
  const application: Application = {
    name: `stacks/${path}`,
    nodes: Math.max(2, ...Object.values(services).map((service) => service.deploy?.replicas ?? 1)),
    async create(cluster) {
      const variables = Object.values(secrets).flatMap(({ environment }) => environment ?? []);
      writeFileSync(join(cluster.shell.dir, 'passwords'), variables.map((name) => `${name}=password\n`).join(''));
      for (const [name, { external }] of Object.entries(secrets))
        if (external) await cluster.sh(`secret create ${name} -`, 'password');
      await deploy(cluster, 1);
    },
    update: (cluster) => deploy(cluster, 2),
    rollBack: (cluster) => cluster.sh(`stack rollback ${stack}`),
  };
  return [application];
}
