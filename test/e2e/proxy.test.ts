/** Routes from a manager's HAProxy to real containers, on its own host and on a worker. */

import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { lacks } from '../support/ability.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { blocksIn } from './guide.ts';
import { execute, type Host, Hosts, tscluster } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { askRoute, underLoad } from './route-load.ts';

let hosts: Hosts;
let manager: Host;
let worker: Host;
const site = 'web.test';
const ok = (line: string) => manager.ok(line.split(' '));
const listeners = async (host: Host) =>
  (await host.run('ss', ['-Hltnp', 'sport = :80 or sport = :443'])).stdout.match(/"haproxy",pid=\d+/g) ?? [];
const warnings = async () => (await manager.cli(['node', 'ls'])).stderr;
const lostIn = async (work: () => Promise<unknown>) => (await underLoad([manager.address], site, work)).lost;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'pxa', network: '10.202.50', count: 2 });
  [manager, worker] = [hosts.host(1), hosts.host(2)];
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  await manager.start(['--metrics-addr', `${manager.address}:9323`]);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
  const health = ['--health-cmd', 'wget -qO /dev/null 127.0.0.1', '--health-start-period', '1m'];
  const flags = '--name web --replicas 2 --health-start-interval 200ms --update-monitor 1s whoami';
  await manager.ok(['service', 'create', ...health, ...flags.split(' ')]);
});
afterAll(() => hosts?.down());

test('the first route starts a proxy on the manager alone, which reaches the tasks of both nodes', async () => {
  expect(await listeners(manager)).toEqual([]);
  const names = (await running(manager, 'web')).map(({ id }) => `200 ${id.slice(0, 12)}`);
  await ok(`service update -d --route-add ${site}:80,tls=internal web`);
  const ask = async () => (await askRoute(manager.address, site)).slice(0, 16);
  await expect.poll(async () => [await ask(), await ask()].toSorted()).toEqual(names.toSorted());
  expect(await listeners(worker)).toEqual([]);
  const overIpv6 = await manager.run('curl', [
    '-fsk',
    '--noproxy',
    '*',
    '--resolve',
    `${site}:443:[::1]`,
    `https://${site}`,
  ]);
  expect(overIpv6.code).toBe(0);
  const metrics = await (await fetch(`http://${manager.address}:9323/metrics`)).text();
  expect(metrics).toMatch(/^tscluster_route_responses_total{route="web.test",code="2xx"} [1-9]/m);
});

test('an update, a scaling, another route and a drain cost no request', async () => {
  expect(await lostIn(() => ok('service update --force web'))).toEqual([]);
  expect(await lostIn(() => ok('service scale web=3').then(() => ok('service scale web=2')))).toEqual([]);
  expect(await lostIn(() => ok('service update --route-add other.test:80,tls=internal web'))).toEqual([]);
  const drain = async () => {
    await ok(`node update --availability drain ${manager.name}`);
    const nodes = async () => (await running(manager, 'web')).map(({ node }) => node);
    await expect.poll(nodes).toEqual([worker.name, worker.name]);
  };
  expect(await lostIn(drain)).toEqual([]);
});

if (isAll)
  test('a deploy that swaps two addresses, and its rollback, cost no request', async () => {
    const deploy = (...names: string[]) => {
      const [blue, green] = names.map((name) => ({ image: 'whoami', 'x-routes': [`${name}.test:80,tls=internal`] }));
      return manager.ok(['stack', 'deploy', '-d', '-c', '-', 'pair'], JSON.stringify({ services: { blue, green } }));
    };
    const answers = async (name: string, service: string) => {
      await expect.poll(() => running(manager, service)).toHaveLength(1);
      const [{ id }] = await running(manager, service);
      await expect.poll(() => askRoute(manager.address, `${name}.test`)).toContain(`200 ${id.slice(0, 12)}`);
    };
    await deploy('live', 'next');
    await answers('live', 'pair_blue');
    await answers('next', 'pair_green');
    const { lost } = await underLoad([manager.address], 'live.test', async () => {
      await deploy('next', 'live');
      await answers('live', 'pair_green');
      await ok('stack rollback -d --to 1 pair');
      await answers('live', 'pair_blue');
    });
    expect(lost).toEqual([]);
    await ok('stack rm pair');
  });

test('a release on another port, a failed one and a rollback cost no request, on a route or a published port', async () => {
  const deploy = (port: number, start = 'sleep 3; exec /start') => {
    const web = {
      image: 'whoami',
      command: ['sh', '-c', `sed -i 's/80\\b/${port}/' /etc/nginx/nginx.conf; ${start}`],
      ports: [`8090:${port}`],
      'x-routes': [`moved.test:${port},tls=internal`],
      deploy: { placement: { constraints: [`node.hostname==${worker.name}`] } },
    };
    const line = 'stack deploy --detach=false -c - moved';
    return manager.cli(line.split(' '), JSON.stringify({ services: { web } }));
  };
  const askPort = () =>
    fetch(`http://${manager.address}:8090/`, { method: 'POST', headers: { connection: 'close' } }).then(
      async (response) => `${response.status} ${await response.text()}`,
      String,
    );
  expect(await deploy(8000, 'exec /start')).toMatchObject({ code: 0 });
  await expect.poll(() => askRoute(manager.address, 'moved.test')).toMatch(/^200/);
  const change = async () => {
    expect(await deploy(3000)).toMatchObject({ code: 0 });
    // Docker's client would add the order stop-first, if the service showed it no settings.
    const docker = ['-H', `unix://${manager.socket}`, 'service', 'update', '-d', '--update-monitor', '4s', 'moved_web'];
    expect(await execute('docker', docker, {})).toMatchObject({ code: 0 });
    expect(await ok('service inspect --pretty moved_web')).not.toContain('stop-first');
    expect(await deploy(4000, 'sleep 2; exit 3')).toMatchObject({ code: 1 });
    await ok('stack rollback moved');
    await ok('service rollback --to 1 moved_web');
  };
  const answers = new Set<string>();
  const askPortDuring = async (work: Promise<void>) => {
    const isOver = work.then(() => true);
    do answers.add((await askPort()).slice(0, 16));
    while (!(await Promise.race([isOver, pause(100, false)])));
  };
  const { lost } = await underLoad([manager.address], 'moved.test', () => askPortDuring(change()), 3);
  expect(lost).toEqual([]);
  expect([...answers].map((answer) => answer.slice(0, 3))).toEqual(['200', '200', '200']);
  await ok('stack rm moved');
});

test('a route to a port on which no task listens is pointed out', async () => {
  await ok('service update -d --route-add wrong.test:81,tls=internal web');
  await expect.poll(() => askRoute(manager.address, 'wrong.test')).toMatch(/^503 .*This site is unavailable/);
  await expect
    .poll(async () => (await manager.cli(['route', 'ls'])).stderr)
    .toContain(
      'https://wrong.test has answered with 5xx and never with 2xx: port 81 is closed: the program listens on',
    );
  expect(await ok('route ls')).toMatch(/web.test +web +open +:80 +2\/2 .*\n.*wrong.test +web +open +:81 +0\/2 /);
  expect(await ok('route logs --status 5xx wrong.test')).toMatch(
    /Z n1 [\d.]+ POST wrong.test\/ 503 \d+ms web\.\d\S+ \(the task refused the connection/,
  );
  expect(await manager.cli(['route', 'logs', '--status', 'bad'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('"bad" is not a status'),
  });
});

test.skipIf(lacks('goaccess'))("GoAccess reads the access log with the manual's command", async () => {
  const ask = `-sk --noproxy * --resolve ${site}:443:${manager.address} -e https://from.test/a?key=1 https://${site}/counted`;
  await worker.run('curl', [
    '-A',
    'Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0',
    ...ask.split(' '),
  ]);
  await expect.poll(() => ok(`route logs ${site}`)).toContain('/counted');
  const [{ text }] = blocksIn('docs/logs.md', 'Count your visitors');
  const script = `cd ${manager.dir}
    tscluster() { ${process.execPath} ${tscluster} -H unix://${manager.socket} "$@"; }
    ${text.replace('shop.example.com', site).replace('report.html', 'report.json')}`;
  const { stderr, code } = await execute('sh', ['-ec', script]);
  expect(code, stderr).toBe(0);
  const report = JSON.parse(readFileSync(`${manager.dir}/report.json`, 'utf8'));
  const list = (panel: string) => report[panel].data.map(({ data }) => data);
  expect(report.general).toMatchObject({ failed_requests: 0, bandwidth: expect.toSatisfy((bytes) => bytes > 0) });
  expect(['requests', 'hosts', 'browsers', 'referring_sites'].map(list)).toEqual(
    ['/counted', worker.address, 'Firefox', 'from.test'].map((one) => expect.arrayContaining([one])),
  );
});

test('allow keeps other clients out, and route logs -f shows each request once', async ({ onTestFinished }) => {
  const host = 'office.test';
  await ok(`service update -d --route-add ${host}:80,tls=internal,allow=${worker.address},allow=::1 web`);
  await expect.poll(() => askRoute(manager.address, host)).toMatch(/^403/);
  const args = [tscluster, '-H', `unix://${manager.socket}`, 'route', 'logs', '-f', host];
  const follower = spawn(process.execPath, args);
  onTestFinished(() => void follower.kill());
  let log = '';
  follower.stdout.on('data', (chunk) => (log += String(chunk)));
  await expect.poll(() => log).toContain(' 403 ');
  for (const [client, address, line] of [
    [worker, manager.address, `${worker.address} GET ${host}/ 200`],
    [manager, '[::1]', `::1 GET ${host}/ 200`],
    [manager, '127.0.0.1', `127.0.0.1 GET ${host}/ 403`],
  ]) {
    await client.run('curl', [
      '-sk',
      '--noproxy',
      '*',
      '--resolve',
      `${host}:443:${address}`,
      `https://${host}/?key=1`,
    ]);
    await expect.poll(() => log).toContain(line);
  }
  expect(log.match(/ GET /g)).toHaveLength(3);
});

/** Asks from the manager's own host, which is another client than this process. */
async function askLocally(host: string, ...flags: string[]): Promise<string> {
  const to = ['--noproxy', '*', '--resolve', `${host}:443:127.0.0.1`, `https://${host}/`];
  return (await manager.run('curl', ['-sk', '-o', '/dev/null', '-w', '%{http_code}', ...flags, ...to])).stdout;
}

if (isAll)
  test('of 200 requests at once, 100 pass a rate of 100/m, and another client is not held up', async () => {
    await ok('service update -d --route-add rate.test:80,tls=internal,rate=100/m web');
    await expect.poll(() => askLocally('rate.test')).toBe('200');
    // The count begins anew with each minute of the clock.
    await expect.poll(() => new Date().getSeconds()).toBeLessThan(40);
    const ask = (at: number) => askRoute(manager.address, 'rate.test', false, at % 2 ? 'GET' : 'POST');
    const answers = await Promise.all(Array.from({ length: 200 }, (_, at) => ask(at)));
    const count = (status: string) => answers.filter((answer) => answer.startsWith(status)).length;
    expect([count('200'), count('429'), await askLocally('rate.test')]).toEqual([100, 100, '200']);
  });

test('one of three users is removed with no restart, and the others stay in', async () => {
  const logIn = (user: string) => askLocally('staff.test', '-u', user);
  const listProcesses = async () => [await listeners(manager), (await running(manager, 'web')).map(({ id }) => id)];
  await manager.ok(['secret', 'create', 'staff', '-'], 'ann:1\nbob:2\ncy:3\n');
  await ok('service update -d --route-add staff.test:80,tls=internal,auth=staff web');
  await expect
    .poll(() => Promise.all(['ann:1', 'bob:2', 'cy:3', 'ann:2'].map(logIn)))
    .toEqual(['200', '200', '200', '401']);
  const before = await listProcesses();
  const remove = async () => {
    await manager.ok(['secret', 'update', 'staff', '-'], 'ann:1\ncy:3\n');
    await expect.poll(() => logIn('bob:2')).toBe('401');
    return true;
  };
  const isRemoved = remove();
  const logInOthers = async () => expect(await Promise.all(['ann:1', 'cy:3'].map(logIn))).toEqual(['200', '200']);
  while (!(await Promise.race([isRemoved, pause(20, false)]))) await logInOthers();
  await logInOthers();
  expect(await listProcesses()).toEqual(before);
});

test('a stopped site shows its own page, which follows its config, and raises no alert', async () => {
  const ask = () => askRoute(manager.address, 'closed.test');
  await manager.ok(['config', 'create', 'sorry', '-'], '<h1>Bald\nzurück</h1>\n');
  await ok('service create -d --name closed --route closed.test:80,tls=internal,error_page=sorry whoami');
  await expect.poll(ask).toMatch(/^200/);
  await ok('service stop closed');
  expect(await ask()).toBe('503 <h1>Bald zurück</h1>');
  await manager.ok(['config', 'update', 'sorry', '-'], '<h1>Back at noon</h1>');
  await expect.poll(ask).toBe('503 <h1>Back at noon</h1>');
  expect((await manager.cli(['route', 'ls'])).stderr).not.toContain('closed.test');
  await ok('service rm closed');
});

test('the same proxy serves on while its daemon is killed and comes back', async () => {
  const before = await listeners(manager);
  const restart = async () => {
    await manager.stop('SIGKILL');
    await manager.start();
    await ok('service update -d --route-add third.test:80,tls=internal web');
    await expect.poll(() => askRoute(manager.address, 'third.test')).toMatch(/^200/);
  };
  expect(await lostIn(restart)).toEqual([]);
  expect(await listeners(manager)).toEqual(before);
});

test('a proxy node says that a firewall closes its ports', async () => {
  const rules = 'table inet own { chain in { type filter hook input priority 0; tcp dport 443 drop; }; }';
  await manager.run('nft', [rules]);
  await expect.poll(warnings).toContain('blocks tcp/443, so clients cannot reach the routes');
  await manager.run('nft', ['delete table inet own']);
});

test('the proxy follows --route-nodes once its port is free, and keeps its keys off the disk', async () => {
  const other = spawn('nsenter', [
    `--net=/run/netns/${worker.namespace}`,
    'busybox',
    'httpd',
    '-f',
    '-h',
    mkdtempSync(`${worker.dir}/empty`),
  ]);
  await expect.poll(async () => (await worker.run('ss', ['-Hltn', 'sport = :80'])).stdout).not.toBe('');
  await ok('update --route-nodes node.role==worker');
  await expect.poll(warnings).toContain(`node ${worker.name}: another program has tcp/80`);
  expect((await manager.cli(['route', 'ls'])).stderr).toContain(
    `proxy node ${worker.name}: another program has tcp/80`,
  );
  other.kill();
  await expect.poll(() => askRoute(worker.address, site)).toMatch(/^200/);
  await expect.poll(() => listeners(manager)).toEqual([]);
  const withKeys = await execute('grep', ['-rlI', '-D', 'skip', 'PRIVATE KEY', `${worker.dir}/data`]);
  expect(withKeys.stdout).toMatch(/^\S+identity\.json\n$/);

  // Without a manager, the next daemon has no keys.
  await manager.stop();
  await worker.stop();
  await worker.start();
  expect(await askRoute(worker.address, site)).toMatch(/^200/);
  await manager.start();
});

test('a route that moves to another running service, and back in a rollback, costs no request on any proxy', async () => {
  const addresses = hosts.hosts.map(({ address }) => address);
  const deploy = (owner: string) => {
    const [web, heir] = ['web', 'heir'].map((name) => ({
      image: 'whoami',
      deploy: { placement: { constraints: [`node.hostname==${manager.name}`] } },
      'x-routes': name === owner ? ['renamed.test:80,tls=internal'] : undefined,
    }));
    return manager.ok(['stack', 'deploy', '-d', '-c', '-', 'renamed'], JSON.stringify({ services: { web, heir } }));
  };
  const ask = (host: Host) => askRoute(host.address, 'renamed.test');
  const findAnswer = async (service: string) => {
    await expect.poll(() => running(manager, service)).toHaveLength(1);
    return `200 ${(await running(manager, service))[0].id.slice(0, 12)}`;
  };
  // The worker's proxy learns of the move after the node of the tasks, as on a busy host.
  const move = async (command: () => Promise<unknown>, from: string, to: string) => {
    process.kill(worker.pid, 'SIGSTOP');
    try {
      await command();
      await expect.poll(() => ask(manager)).toContain(to);
      // The old service may give the route up in a later write, which the node has yet to apply.
      await pause(500);
      expect(await ask(worker)).toContain(from);
    } finally {
      process.kill(worker.pid, 'SIGCONT');
    }
    await expect.poll(() => ask(worker)).toContain(to);
  };
  const listAdmitted = async () =>
    (await manager.run('nft', ['list set ip tsc admitted'])).stdout.match(/[\d.]+ \. tcp \. 80/g).toSorted();
  await ok(`node update --availability active ${manager.name}`);
  await ok('update --route-nodes node.platform.os==linux');
  await deploy('web');
  const [web, heir] = [await findAnswer('renamed_web'), await findAnswer('renamed_heir')];
  for (const host of hosts.hosts) await expect.poll(() => ask(host)).toContain(web);
  const admitted = await listAdmitted();
  const { lost } = await underLoad(addresses, 'renamed.test', async () => {
    await move(() => deploy('heir'), web, heir);
    await move(() => ok('stack rollback -d --to 1 renamed'), heir, web);
  });
  expect(lost).toEqual([]);
  // The way to the task that has lost its route closes again.
  if (isAll) await expect.poll(listAdmitted).toEqual(admitted);
});

test('the proxy ends when its node is removed, or leaves', async () => {
  await ok('update --route-nodes node.platform.os==linux');
  for (const { address } of hosts.hosts) await expect.poll(() => askRoute(address, site)).toMatch(/^200/);
  await ok(`node rm --force ${worker.name}`);
  await expect.poll(() => listeners(worker)).toEqual([]);
  await ok('leave --force');
  await expect.poll(() => listeners(manager)).toEqual([]);
});
