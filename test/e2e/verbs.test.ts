/** New secrets, migrations and the everyday verbs, with real containers and Docker's client. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { beCalm, containers, formCluster, running } from './cluster.ts';
import { execute, type Host, Hosts, inTerminal, must, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let manager: Host;

const idle = { image: 'busybox', command: 'sleep 1000', stop_grace_period: '100ms' };
const quick = { update_config: { monitor: '100ms' }, rollback_config: { monitor: '100ms' } };
const ok = (line: string, input?: string) => manager.ok(line.split(' '), input);
const run = (script: string) => manager.cli(['service', 'run', 'app_db', '--', 'sh', '-c', script]);
const cli = () => `${process.execPath} ${tscluster} -H unix://${manager.socket}`;

function file(name: string, content: string | object): string {
  const path = join(hosts.dir, name);
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify({ version: '3.8', ...content }));
  return path;
}

function deployWithDocker(content: string) {
  const db = {
    ...idle,
    environment: { WHO: 'db' },
    volumes: ['data:/data'],
    secrets: ['pw'],
    configs: ['conf'],
    ports: ['8080:80'],
  };
  const stack = file('app.yml', {
    services: { db: { ...db, deploy: { ...quick, placement: { constraints: ['node.hostname==n2'] } } } },
    volumes: { data: {} },
    secrets: { pw: { file: file('pw', content) } },
    configs: { conf: { file: file('conf', content) } },
  });
  return must('docker', ['-H', `unix://${manager.socket}`, 'stack', 'deploy', '-c', stack, 'app']);
}

const untilFiles = (text: string) =>
  until(
    `the files hold ${text}`,
    async () => (await manager.cli(['exec', 'app_db', 'cat', '/run/secrets/pw', '/conf'])).stdout === text || undefined,
  );

const nothingIsLeft = () =>
  until('only the database is left', async () => {
    const { stdout } = await manager.cli(['service', 'ls', '--format', '{{.Name}}']);
    return (stdout === 'app_db\n' && (await containers(hosts, hosts.host(2))).size === 1) || undefined;
  });

/** A client whose command runs. */
async function longRun() {
  const command = ['service', 'run', 'app_db', 'sh', '-c', 'echo up; sleep 1000'];
  const client = spawn(process.execPath, [tscluster, '-H', `unix://${manager.socket}`, ...command]);
  const ended = once(client, 'exit');
  expect(String(await Promise.race([once(client.stdout, 'data'), ended]))).toBe('up\n');
  return { client, ended };
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'vba', network: '10.202.20', count: 2 });
  manager = hosts.host(1);
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
  await deployWithDocker('one');
  await untilFiles('oneone');
});
afterAll(() => hosts?.down());

test("Docker's stack deploy takes edited files, a rollback undoes it, and update changes them again", async () => {
  await deployWithDocker('two');
  await untilFiles('twotwo');
  await deployWithDocker('two');
  await expect(deployWithDocker('x'.repeat(600_000))).rejects.toThrow('less than 512000 bytes');
  await ok('service rollback app_db');
  await untilFiles('oneone');
  await ok('secret update app_pw -', 'three');
  await ok('config update app_conf -', 'four');
  expect(await ok('exec app_db cat /run/secrets/pw /conf')).toBe('threefour');
  expect(await ok('secret ls --format {{.Name}}')).toBe('app_pw\n');
});

test('a stopped database takes a command on its files, and starts again on them', async () => {
  await ok('service update --constraint-rm node.hostname==n2 app_db');
  await ok('stack stop app');
  expect((await containers(hosts, hosts.host(2))).size).toBe(0);
  expect((await manager.cli(['service', 'ls'])).stderr).toContain('app_db is stopped');
  expect(await run('echo rows >/data/table')).toMatchObject({ code: 0 });
  await ok('stack start app');
  const [before] = await running(manager, 'app_db');
  await ok('service restart app_db');
  expect((await running(manager, 'app_db'))[0]?.id).not.toBe(before?.id);
  expect(await ok('exec app_db cat /data/table')).toBe('rows\n');
});

test("run has the service's settings but not its name, and gives both outputs and the exit code", async () => {
  expect(await run('echo $WHO; ls /run/secrets; echo oh >&2; exit 7')).toEqual({
    code: 7,
    stdout: 'db\npw\n',
    stderr: 'oh\n',
  });
  expect((await run('sleep 1; nslookup -type=a tasks.db | grep -c ^Name')).stdout).toBe('1\n');
  const missing = await manager.cli(['service', 'run', 'app_db', 'nope']);
  expect(missing).toMatchObject({ code: 1, stderr: expect.stringContaining('executable file not found') });
  await nothingIsLeft();
});

test('run passes any bytes in and out to a slow reader, and has a terminal', async () => {
  const blob = join(hosts.dir, 'blob');
  await must('sh', [
    '-c',
    `head -c 5000000 /dev/urandom >${blob}; ${cli()} service run -i app_db cat <${blob} | (sleep 3; cmp - ${blob})`,
  ]);
  const script = `stty rows 31 cols 97; ${cli()} service run -it app_db -- sh -c 'stty size; read x; exit $x'`;
  expect(await inTerminal(script, { input: '5\n' })).toMatchObject({
    code: 5,
    stdout: expect.stringContaining('31 97'),
  });
});

test.each(isAll ? ['client', 'manager', 'worker'] : ['client'])(
  'run fails and leaves nothing behind when its %s is killed',
  async (who) => {
    const { client, ended } = await longRun();
    if (who === 'client') client.kill('SIGKILL');
    else {
      const host = hosts.host(who === 'manager' ? 1 : 2);
      await host.stop('SIGKILL');
      await host.start();
    }
    expect((await ended)[0]).not.toBe(0);
    await nothingIsLeft();
  },
);

test('an exclusive service and its one-off never run together', async () => {
  await ok('service update --exclusive app_db');
  expect((await run('true')).stderr).toContain('is exclusive');
  await ok('service stop app_db');
  const { client } = await longRun();
  await ok('service start -d app_db');
  await until(
    'it waits',
    async () => (await ok('service ps --no-trunc app_db')).includes('waiting for its lease') || undefined,
  );
  client.kill('SIGINT');
  await until('it runs', async () => (await running(manager, 'app_db'))[0]);
});

if (isAll)
  test('a deploy whose migration fails exits with 1 and keeps the old tasks', async () => {
    const deploy = async (release: string, command: string) => {
      const common = { ...idle, environment: { RELEASE: release }, deploy: quick };
      const web = { ...common, depends_on: { migrate: { condition: 'service_completed_successfully' } } };
      const stack = file('shop.yml', { services: { web, migrate: { ...common, command, restart: 'no' } } });
      const { code } = await manager.cli(['stack', 'deploy', '--detach=false', '-c', stack, 'shop']);
      return [code, await manager.ok(['exec', 'shop_web', 'sh', '-c', 'printf $RELEASE'])];
    };
    expect(await deploy('1', 'true')).toEqual([0, '1']);
    expect(await deploy('2', 'false')).toEqual([1, '1']);
    expect(await ok('service explain shop_web')).toContain('shop_migrate comes first, but has failed');
    expect(await deploy('2', 'true')).toEqual([0, '2']);
  });

test("a database's port is closed from outside, also after each write by Docker's client", async () => {
  const command = ['sh', '-c', 'echo rows >/tmp/index.html; exec httpd -f -p 5432 -h /tmp'];
  const db = { ...idle, command, deploy: quick };
  const writeStack = (port: string) => file('closed.yml', { services: { db: { ...db, ports: [port] } } });
  const curl = ['-s', '-m', '5', '--noproxy', '*'];
  const askFromOutside = (port: number) =>
    Promise.all(
      hosts.hosts.map(async ({ address }) => (await execute('curl', [...curl, `${address}:${port}`])).stdout),
    );
  const expectClosed = async (step: string, port = 5433) => {
    const answers = async (host: Host) => (await host.run('curl', [...curl, `127.0.0.1:${port}`])).stdout === 'rows\n';
    for (const host of hosts.hosts)
      await until(`it answers after ${step}`, async () => (await answers(host)) || undefined);
    expect(await askFromOutside(port), step).toEqual(['', '']);
    // A node may not have heard of the write yet, so the cluster's record must have the address too.
    expect(await ok('service ls -f name=closed_db'), step).toContain(`127.0.0.1:${port}->5432`);
  };
  const docker = (line: string) => must('docker', ['-H', `unix://${manager.socket}`, ...line.split(' ')]);
  await ok(`stack deploy -c ${writeStack('5433:5432')} closed`);
  await expectClosed('our deploy');
  for (const line of [
    'service scale -d closed_db=2',
    'service update -d --env-add A=1 closed_db',
    'service rollback -d closed_db',
    'service update -d --publish-add 5440:80 closed_db',
    `stack deploy -c ${writeStack('5433:5432')} closed`,
  ]) {
    await docker(line);
    await expectClosed(line);
  }
  await docker('service update -d --publish-rm 5432 --publish-add 5434:5432 closed_db');
  await expectClosed('a new number', 5434);
  await ok(`stack deploy -c ${writeStack('0.0.0.0:5434:5432')} closed`);
  await until('it is open', async () => (await askFromOutside(5434)).join('') === 'rows\nrows\n' || undefined);
  await ok('stack rm closed');
});

test.each(isAll ? ['rollback', 'pause'] : ['rollback'])(
  'a service survives three bad configs in a row, with the failure action %s',
  async (action) => {
    const name = `site-${action}`;
    const update = (content: string) => manager.cli(['config', 'update', name, '-'], content);
    const readConfig = () => manager.ok(['exec', name, 'cat', `/${name}`]);
    await ok(`config create ${name} -`, 'good 1');
    const flags = `--config ${name} --update-failure-action ${action} --rollback-monitor 100ms --stop-grace-period 0s`;
    const command = ['sh', '-c', `grep good /${name} && exec sleep 1d`];
    await manager.ok([...`service create -q --name ${name} ${flags} busybox`.split(' '), ...command]);
    for (const content of ['typo 1', 'typo 2', 'typo 3']) {
      expect(await update(content)).toMatchObject({ code: 1 });
      if (action === 'pause') await ok(`service rollback ${name}`);
      expect(await readConfig()).toBe('good 1');
    }
    expect(await update('good 2')).toMatchObject({ code: 0 });
    expect(await readConfig()).toBe('good 2');
  },
);

if (isAll)
  test('a worker that was stopped for three deploys and a rollback starts on the release that the others run', async () => {
    const deploy = (release: number) => {
      const common = { ...idle, environment: { RELEASE: release }, deploy: quick };
      const api = { ...common, depends_on: { migrate: { condition: 'service_completed_successfully' } } };
      const services = { api, worker: api, migrate: { ...common, command: 'true', restart: 'no' } };
      return ok(`stack deploy --wait -c ${file('mail.yml', { services })} mail`);
    };
    const readRelease = (service: string) => manager.ok(['exec', service, 'sh', '-c', 'printf $RELEASE']);
    await deploy(1);
    await ok('service stop mail_worker');
    for (const release of [2, 3, 4]) await deploy(release);
    await ok('stack rollback mail');
    expect(await running(manager, 'mail_worker')).toEqual([]);
    await ok('service start mail_worker');
    expect([await readRelease('mail_api'), await readRelease('mail_worker')]).toEqual(['3', '3']);
  });
