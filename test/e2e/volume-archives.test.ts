/** `volume export` and `volume import` on real hosts. */
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { delimiter, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import { DaemonTransport } from '../../src/client/transport.ts';
import { VolumesClient } from '../../src/client/volumes.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { beCalm, beQuick, formCluster, nodeTable, running } from './cluster.ts';
import { Hosts, must, tscluster, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let file: string;
const cli = (line: string) => hosts.host(1).cli(line.split(' '));
const ok = (line: string) => hosts.host(1).ok(line.split(' '));
const eventually = <T>(read: () => T) => expect.poll(read, { interval: 200 });
const tasks = (service = 'db') => running(hosts.host(1), service);
const pathOn = (host: number, path: string) => join(hosts.host(host).dir, 'data/worker/volumes', path);
const rows = () => readFileSync(pathOn(2, 'data/_data/rows')).length;
const expectWrites = () => eventually(rows).toBeGreaterThan(rows());
const expectRefusal = async (line: string, why: string) =>
  expect(await cli(line)).toMatchObject({ code: 1, stderr: expect.stringContaining(why) });

function create(name: string, volume: string) {
  const health = '--health-cmd true --health-interval 300ms --health-retries 1 --health-start-period 1m';
  const line = `service create -d --name ${name} --stop-grace-period 1s ${health} --mount source=${volume},target=/data`;
  return hosts.host(1).ok([...line.split(' '), 'busybox', 'sh', '-c', 'while sleep 0.2; do echo >> /data/rows; done']);
}

/** The volume is larger than all buffers, so its export lasts until the answer is read. */
async function beginExport(query = ''): Promise<IncomingMessage> {
  const path = `/tscluster/volumes/data/archive${query}`;
  const [response] = await once(get({ socketPath: hosts.host(1).socket, path }), 'response');
  expect(response.statusCode).toBe(200);
  return response;
}

const rsync = findProgram('rsync');
const provideRsync = () =>
  writeFileSync(join(hosts.dir, 'bin/rsync'), `#!/bin/sh\nexec ${rsync} "$@"\n`, { mode: 0o755 });

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'exp', network: '10.203.2', count: 2 });
  file = join(hosts.dir, 'data.tar');
  mkdirSync(join(hosts.dir, 'bin'));
  provideRsync();
  vi.stubEnv('PATH', `${join(hosts.dir, 'bin')}${delimiter}${process.env['PATH']}`);
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
  await ok('node update --availability pause n1');
  await create('db', 'data');
  await until('db runs', async () => (await tasks())[0]);
  await ok('exec db.1 dd if=/dev/urandom of=/data/big bs=1M count=8');
});
afterAll(() => hosts?.down());

test('the task goes on while its snapshot is read', async () => {
  const response = await beginExport();
  await expectWrites();
  expect((await buffer(response)).length).toBeGreaterThan(8e6);
});

test('without a snapshot the task rests, and stays healthy; with --live it goes on', async () => {
  // From here on rsync is missing, so the volume gets no snapshot.
  writeFileSync(join(hosts.dir, 'bin/rsync'), '#!/bin/sh\nexit 127\n');
  const [{ id }] = await tasks();
  const response = await beginExport();
  const before = rows();
  await pause(1_500);
  expect(rows()).toBe(before);
  await buffer(response);
  await expectWrites();
  const live = await beginExport('?live=1');
  await expectWrites();
  await buffer(live);
  expect(await tasks()).toMatchObject([{ id }]);
});

test('a pause that meets the start of a command ends as any other', async () => {
  const [{ id }] = await tasks();
  for (let round = 0; round < 8; round++)
    await Promise.all([cli('exec db.1 true'), pause(10 * round).then(() => ok(`volume export data -o ${file}`))]);
  await expectWrites();
  expect(await tasks()).toMatchObject([{ id }]);
});

test('an export can be piped into an import', async () => {
  const volume = `${tscluster} -H unix://${hosts.host(1).socket} volume`;
  await must('bash', ['-o', 'pipefail', '-c', `${volume} export data | gzip -1 | ${volume} import --node n1 piped`]);
  await must('cmp', [pathOn(1, 'piped/_data/big'), pathOn(2, 'data/_data/big')]);
  await ok('volume rm piped');
});

test('the task goes on when the client leaves, or the daemon is stopped or killed', async () => {
  const [{ id }] = await tasks();
  const exportAgain = async () => {
    await until('the manager reaches n2', () => ok('exec db.1 true'));
    expect(await cli(`volume export data -o ${file}`)).toMatchObject({ code: 0, stderr: '' });
  };
  (await beginExport()).destroy();
  await expectWrites();
  for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
    await exportAgain();
    const response = await beginExport();
    await hosts.host(2).stop(signal);
    await expectWrites();
    await hosts.host(2).start();
    await expect(buffer(response)).rejects.toThrow('aborted');
    await expectWrites();
  }
  await exportAgain();
  expect(await tasks()).toMatchObject([{ id }]);
});

test('a pause outlasts a daemon that stands still', async () => {
  const response = await beginExport();
  const [before, pid] = [rows(), hosts.host(2).pid ?? expect.fail()];
  process.kill(pid, 'SIGSTOP');
  await pause(1_500);
  const after = rows();
  process.kill(pid, 'SIGCONT');
  expect(after).toBe(before);
  expect((await buffer(response)).length).toBeGreaterThan(8e6);
  await expectWrites();
});

test('a task that has to stop ends the export, and the client learns why', async () => {
  const transport = new DaemonTransport({ kind: 'unix', path: hosts.host(1).socket });
  const archive = new VolumesClient(transport).export('data');
  await archive.next();
  await ok('service scale -d db=0');
  await eventually(() => ok('volume ls --format {{.UsedBy}}')).not.toContain('db.1');
  await expect(buffer(archive)).rejects.toThrow('is stopping');
  transport.close();
  await ok(`volume export data -o ${file}`);
  await expectRefusal(`volume import data -i ${file}`, 'not empty');
  await ok('service scale -d db=1');
  await eventually(() => tasks()).toHaveLength(1);
});

test('refusals leave no file and no volume', async () => {
  await expectRefusal(`volume export nothing -o ${hosts.dir}/nothing.tar`, 'no node has');
  expect(readdirSync(hosts.dir).filter((name) => name.startsWith('nothing'))).toEqual([]);
  await expectRefusal(`volume import data -i ${file}`, 'in use');
  await expectRefusal(`volume import data --node n1 -i ${file}`, 'in use by db.1 on node n2');
  await expectRefusal(`volume import new --node n1 -i ${file}.none`, 'no such file');
  await expectRefusal('volume import empty', 'no tar archive');
  writeFileSync(`${file}.cut`, readFileSync(file).subarray(0, 4e6));
  await expectRefusal(`volume import cut -i ${file}.cut`, 'cut off');
  await eventually(() => ok('volume ls -q')).toBe('data\n');
});

test('--replace checks the archive first, and keeps the present files, also in a plain prune', async () => {
  await expectRefusal(`volume import --replace data -i ${file}`, 'in use');
  await ok('exec db.1 touch /data/later');
  await ok('service stop db');
  await expectRefusal(`volume import --replace data -i ${file}.cut`, 'cut off');
  expect(existsSync(pathOn(2, 'data/_data/later'))).toBe(true);
  await ok(`volume import --replace data -i ${file}`);
  const [, old] = /(data\.old-\S+) +n2 .*\(old copy\)/.exec(await ok('volume ls')) ?? [];
  expect(await ok(`volume export --node n2 ${old}`)).toContain('later');
  await ok('service start db');
  expect(await ok('exec db.1 ls /data')).toBe('big\nrows\n');
  expect(await cli('volume prune --force')).toMatchObject({
    stdout: 'Total reclaimed space: 0B\n',
    stderr: expect.stringContaining(`kept ${old} on n2`),
  });
  expect(await ok('volume prune --all --force')).toContain(old);
  expect(await ok('volume ls -q')).toBe('data\n');
});

test('after an import, a move replaces the old copy of an earlier move, and a prune deletes it', async () => {
  provideRsync();
  await ok('node update --availability active n1');
  await ok(`volume import moved --node n1 -i ${file}`);
  for (const node of ['n2', 'n1']) {
    await ok(`volume move moved ${node}`);
    await ok(`volume import --replace moved -i ${file}`);
  }
  expect(await ok('volume prune --force')).toContain('moved (old copy on n2)');
  await must('cmp', [pathOn(1, 'moved/_data/big'), pathOn(2, 'data/_data/big')]);
  await ok('node update --availability pause n1');
});

test('after its node has died, a waiting, a stopped and a new service all get their imports', async () => {
  for (const name of ['stopped', 'removed']) await create(name, name);
  for (const name of ['stopped', 'removed']) await eventually(() => tasks(name)).toHaveLength(1);
  await eventually(async () => (await cli('volume move --dry-run removed n2')).code).toBe(0);
  await hosts.host(1).ok(beQuick);
  await pause(3_000); // a heartbeat brings the shorter grace, which only saves time
  await hosts.host(2).losePower();
  await eventually(async () => (await nodeTable(hosts.host(1))).find((one) => one.hostname === 'n2')?.status).toBe(
    'Down',
  );
  await hosts.host(1).ok(beCalm);
  await ok('node update --availability active n1');
  await ok('service rm removed');
  await ok('service stop -d stopped');
  for (const name of ['data', 'stopped', 'removed'])
    expect(await ok(`volume import ${name} -i ${file}`)).toContain('n1');
  await create('removed', 'removed');
  await ok('service start -d stopped');
  for (const name of ['db', 'removed', 'stopped'])
    await eventually(async () => ({ name, nodes: (await tasks(name)).map(({ node }) => node) })).toEqual({
      name,
      nodes: ['n1'],
    });
  await must('cmp', [pathOn(1, 'data/_data/big'), pathOn(2, 'data/_data/big')]);
  expect(existsSync(pathOn(1, 'removed/_data/big'))).toBe(true);
  await ok(`volume export data -o ${file}`); // from the copy that has the claim
});
