/**
 * No client starts a real PostgreSQL without its rows, and each way on that a refusal prints works.
 * Each test has a stack of its own, whose database runs on a worker.
 */
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { dockerClients } from '../support/docker-client.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster } from './cluster.ts';
import { execute, Hosts, type Result, tscluster, until } from './hosts.ts';
import { lacksPostgres } from './product.ts';

interface Client {
  readonly name: string;
  readonly isOurs: boolean;
  readonly verb: 'stack deploy' | 'service update';
  readonly run: (line: string) => Promise<Result>;
}

/** One change of the database, as a stack file and as flags. */
interface Change {
  readonly name: string;
  readonly keys: object;
  /** `STACK` stands for the stack's name. */
  readonly flags?: string;
  /** The service's key in the file. */
  readonly key?: string;
}

let hosts: Hosts;
let stackCount = 0;

const data = '/var/lib/postgresql/data';
const manager = () => hosts.host(1);
const ok = (line: string) => manager().ok(line.split(' '));

function listClients(name: string, run: Client['run']): readonly Client[] {
  const verbs = ['stack deploy', 'service update'] as const;
  return verbs.map((verb) => ({ name: `${name}, ${verb}`, isOurs: name === 'tscluster', verb, run }));
}

const ours = listClients('tscluster', (line) => manager().cli(line.split(' ')));
const dockers = dockerClients().flatMap(({ name, path }) => {
  if (path === undefined) return [];
  return listClients(name, (line) => {
    const env = { ...process.env, DOCKER_HOST: `unix://${manager().socket}`, DOCKER_CONFIG: join(hosts.dir, 'docker') };
    return execute(path, line.split(' '), { env });
  });
});
const [ourDeploy, ourUpdate] = ours;
const [dockerDeploy, dockerUpdate] = dockers.slice(-2);
const clients = [...ours, ...dockers.slice(-2)];

const unchanged: Change = { name: 'no change', keys: {} };
const otherVolume: Change = {
  name: 'another volume',
  keys: { volumes: [`other:${data}`] },
  flags: `--mount-add source=STACK_other,target=${data}`,
};
const levelUp: Change = {
  name: 'a mount one level up',
  keys: { volumes: ['data:/var/lib/postgresql'] },
  flags: `--mount-rm ${data} --mount-add source=STACK_data,target=/var/lib/postgresql`,
};
const addedFolder: Change = {
  name: 'an added PGDATA',
  keys: { environment: { PGDATA: `${data}/pgdata` } },
  flags: `--env-add PGDATA=${data}/pgdata`,
};
const noMount: Change = { name: 'a removed mount', keys: { volumes: [] }, flags: `--mount-rm ${data}` };
const newTag: Change = { name: 'the tag of 18', keys: { image: 'postgres:18' }, flags: '--image postgres:18' };
const changes = [otherVolume, levelUp, addedFolder, noMount];

class Stack {
  readonly name = `s${++stackCount}`;

  /** Deploys a database with one row. It is removed when the test ends. */
  static async open(first = unchanged): Promise<Stack> {
    const stack = new Stack();
    onTestFinished(async () => {
      await ok(`stack rm ${stack.name}`);
    });
    await ok('node update --availability pause n1');
    await stack.apply(ourDeploy, first);
    await stack.query("create table if not exists notes as select 'kept' as note");
    // A node finds the first write to an anonymous volume only at its next look.
    if (first === noMount) await expect.poll(() => ok('volume ls')).toMatch(new RegExp(`${stack.name}_db at `));
    // From now on, a task that nothing holds on the worker may start on the manager.
    await ok('node update --availability active n1');
    return stack;
  }

  /** Waits for the release. `labels` and `volumes` are further lines of the file. */
  send({ verb, run }: Client, change: Change, { flags = '', labels = {}, volumes = {} } = {}): Promise<Result> {
    const start = `${verb} --detach=false ${flags}`.trim();
    if (verb === 'service update')
      return run(`${start} ${change.flags?.replaceAll('STACK', this.name)} ${this.name}_db`);
    const deploy = { update_config: { monitor: '1s' }, labels };
    const services = {
      [change.key ?? 'db']: { image: 'postgres:15', volumes: [`data:${data}`], deploy, ...change.keys },
    };
    const file = join(hosts.dir, 'compose.yaml');
    writeFileSync(file, JSON.stringify({ version: '3.8', services, volumes: { data: {}, other: {}, ...volumes } }));
    return run(`${start} -c ${file} ${this.name}`);
  }

  async apply(...request: Parameters<Stack['send']>): Promise<void> {
    const { code, stdout, stderr } = await this.send(...request);
    expect(code, stdout + stderr).toBe(0);
  }

  /** Expects a refusal that has changed no service, and returns its text. */
  async refuse(...request: Parameters<Stack['send']>): Promise<string> {
    const before = await this.readSpecs();
    const { code, stderr } = await this.send(...request);
    expect([code, stderr]).toEqual([1, expect.stringContaining('which has files')]);
    expect(await this.readSpecs()).toBe(before);
    return stderr;
  }

  /** Gives the consent that the refusal prints for this client. */
  consent(client: Client, change: Change, refusal: string, flags = ''): Promise<void> {
    const find = (pattern: RegExp) => pattern.exec(refusal)?.[0] ?? expect.fail(refusal);
    if (client.isOurs) return this.apply(client, change, { flags: `${find(/--leave-volume [\w.-]+/)} ${flags}` });
    if (client.verb === 'service update') return this.apply(client, change, { flags: find(/--label-add \S+/) });
    return this.apply(client, change, { labels: parse(find(/(?<=write ).*(?= under the service's deploy\.labels)/)) });
  }

  /** Does what our deploy's refusal says will keep the files. */
  async keep(change: Change, refusal: string, flags: string): Promise<void> {
    for (const line of refusal.match(/(?<=run "tscluster )service rm [^"]+/g) ?? []) await ok(line);
    const mounts = parse(/- \{ type: .*/.exec(refusal)?.[0] ?? expect.fail(refusal));
    const volumes = parse(/(?<=top-level volumes: ).*/.exec(refusal)?.[0] ?? '{}');
    await this.apply(ourDeploy, { ...change, keys: { volumes: mounts } }, { flags, volumes });
  }

  query(sql: string, key = 'db'): Promise<string> {
    const words = ['exec', `${this.name}_${key}`, 'psql', '-U', 'postgres', '-Atc', sql];
    return until('the database answers', () => manager().ok(words));
  }

  async hasRow(key?: string): Promise<boolean> {
    const hasTable = (await this.query("select to_regclass('notes')", key)) === 'notes\n';
    return hasTable && (await this.query('select note from notes', key)) === 'kept\n';
  }

  async readSpecs(): Promise<string> {
    const ids = (await ok(`service ls -q --filter label=com.docker.stack.namespace=${this.name}`)).match(/\S+/g);
    return ids === null ? '' : manager().ok(['service', 'inspect', '--format', '{{json .Spec}}', ...ids]);
  }
}

describe.skipIf(lacksPostgres || dockers.length === 0)('a change of a database on real hosts', () => {
  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'dch', network: '10.210.84', count: 2 });
    hosts.mirrors = [await hosts.startRegistry()];
    await pushImage(hosts.mirrors[0], 'library/postgres:15', postgresImage(0, data, true));
    const newer = postgresImage(0, '/var/lib/postgresql/18/docker', '/var/lib/postgresql');
    await pushImage(hosts.mirrors[0], 'library/postgres:18', newer);
    await formCluster(hosts, 1);
    await manager().ok(beCalm);
  });
  afterAll(() => hosts?.down());

  test('is refused through each client if it would leave the rows', async () => {
    const stack = await Stack.open();
    for (const client of [...ours, ...dockers])
      for (const change of [...changes, newTag]) await stack.refuse(client, change);
    expect(await stack.hasRow()).toBe(true);
  });

  test.each(isAll ? clients : [dockerDeploy])('takes the rows along by the printed commands: $name', async (client) => {
    const stack = await Stack.open();
    const refusal = await stack.refuse(client, otherVolume);
    const env = { PATH: `${dirname(tscluster)}:${process.env['PATH']}`, TSCLUSTER_HOST: `unix://${manager().socket}` };
    for (const line of refusal.match(/(?<=^ +)(tscluster|#) .*/gm) ?? expect.fail(refusal)) {
      // Docker's client would wait for the stopped service.
      if (line.startsWith('#')) await stack.apply(client, otherVolume, { flags: client.isOurs ? '' : '--detach' });
      else expect(await execute('bash', ['-o', 'pipefail', '-c', line], { env }), line).toMatchObject({ code: 0 });
    }
    expect(await stack.hasRow()).toBe(true);
    expect(await stack.readSpecs()).toContain(`${stack.name}_other`);
  });

  const consents = isAll
    ? clients.flatMap((client) => changes.map((change) => ({ client, change })))
    : [
        { client: ourUpdate, change: addedFolder },
        { client: dockerUpdate, change: noMount },
      ];
  test.each(consents)('deletes nothing with the consent: $change.name, $client.name', async ({ client, change }) => {
    const stack = await Stack.open();
    await stack.consent(client, change, await stack.refuse(client, change));
    expect(await stack.hasRow()).toBe(false);
    await ok(`service rollback --detach=false ${stack.name}_db`);
    expect(await stack.hasRow()).toBe(true);
  });

  const renames = [
    { name: 'without a mount, with --prune', first: noMount, next: noMount, flags: '--prune' },
    { name: 'without a mount', first: noMount, next: noMount, flags: '' },
    { name: 'with another volume and --prune', first: unchanged, next: otherVolume, flags: '--prune' },
    { name: 'with another volume', first: unchanged, next: otherVolume, flags: '' },
  ].slice(0, isAll ? undefined : 1);
  test.each(renames)('keeps the rows by the printed line after a rename $name', async ({ first, next, flags }) => {
    const stack = await Stack.open(first);
    const renamed = { ...next, key: 'pg' };
    await stack.keep(renamed, await stack.refuse(ourDeploy, renamed, { flags }), flags);
    expect(await stack.hasRow('pg')).toBe(true);
  });

  if (isAll)
    test('deletes nothing with the consent to a rename', async () => {
      const stack = await Stack.open();
      const [renamed, flags] = [{ ...otherVolume, key: 'pg' }, '--prune'];
      await stack.consent(ourDeploy, renamed, await stack.refuse(ourDeploy, renamed, { flags }), flags);
      expect(await stack.hasRow('pg')).toBe(false);
      await stack.consent(ourDeploy, unchanged, await stack.refuse(ourDeploy, unchanged, { flags }), flags);
      expect(await stack.hasRow()).toBe(true);
    });

  if (isAll)
    test('keeps the rows through a rename with its volume, and through "stack rm"', async () => {
      const stack = await Stack.open();
      const renamed = { ...unchanged, key: 'pg' };
      await stack.apply(ourDeploy, renamed, { flags: '--prune' });
      expect(await stack.hasRow('pg')).toBe(true);
      await ok(`stack rm --detach=false ${stack.name}`);
      for (const client of [ourDeploy, dockerDeploy]) await stack.refuse(client, { ...noMount, key: 'pg' });
      await stack.apply(dockerDeploy, renamed);
      expect(await stack.hasRow('pg')).toBe(true);
    });
});
