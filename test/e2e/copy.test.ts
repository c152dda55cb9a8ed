/** `cp`, `exec`, health checks and configs in real containers, as users of Docker expect them. */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { buildImage, busyboxFiles, pushImage } from '../fixtures/images.ts';
import { dockerClients } from '../support/docker-client.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, running } from './cluster.ts';
import { execute, type Host, Hosts, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let host: Host;
/** A new folder for each test. */
let here: string;
/** A folder of the host that no container has. */
let outside: string;

const words = (text: string) => text.split(' ');

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tscp', network: '10.147.0', count: 1 });
  host = hosts.host(1);
  await serveLocalImages(hosts);
  const push = (name: string, image: Parameters<typeof buildImage>[0]) =>
    pushImage(hosts.mirrors[0] ?? '', `library/${name}:latest`, buildImage(image));
  const program = busyboxFiles()['/bin/busybox'] ?? expect.fail();
  await push('bare', {
    files: { '/sleep': program, '/data/file': { file: 'bare' } },
    config: { Cmd: ['/sleep', '9999'] },
  });
  const Healthcheck = { Test: ['CMD', 'echo', 'fine'], Interval: 1e9 };
  await push('checked', { files: busyboxFiles(), config: { Cmd: ['sleep', '9999'], Healthcheck } });
  // In lower case, as `guix pack` writes a config.
  const described = {
    ...{ entrypoint: ['sleep'], cmd: ['9999'], user: '1000', labels: { vendor: 'x' }, exposedports: { '80/tcp': {} } },
    healthcheck: { test: ['CMD', 'test', '-e', '/dev/shm/up'], interval: 2e8, retries: 10_000 },
  };
  await push('described', { files: busyboxFiles(), config: described });
  await formCluster(hosts, 1);
  await host.ok(beCalm);
  outside = fs.mkdtempSync(join(host.dir, 'outside-'));
  fs.writeFileSync(join(outside, 'file'), 'of the host');
  const services = {
    bare: 'bare',
    box: '--mount src=box,dst=/volume --mount type=tmpfs,dst=/memory --mount type=bind,src=/proc,dst=/host busybox sleep 9999',
    weak: '--cap-drop ALL --user 33:44 busybox sleep 9999',
    fixed: '--read-only --mount src=rw,dst=/rw --mount src=ro,dst=/ro,readonly busybox sleep 9999',
  };
  for (const [name, rest] of Object.entries(services)) await create(name, words(rest));
  for (const name of Object.keys(services)) await untilRunning(name);
  await host.ok(words('service create -q --name ended --mode replicated-job busybox true'));
});
afterAll(() => hosts?.down());
beforeEach(() => {
  here = fs.mkdtempSync(join(host.dir, 'here-'));
});

const create = (name: string, rest: readonly string[]) =>
  host.ok([...words(`service create -d --stop-grace-period 100ms --name ${name}`), ...rest]);
const untilRunning = (name: string) => until(`${name} runs`, async () => (await running(host, name))[0]);
const sh = (container: string, script: string) => host.ok(['exec', container, 'sh', '-ec', script]);
const read = (path: string) => fs.readFileSync(join(here, path), 'utf8');
const tar = (...args: string[]) => execFileSync('tar', ['-C', here, '-cf', '-', ...args], { maxBuffer: 2 ** 26 });

function write(path: string, content: string | Buffer = path): string {
  fs.mkdirSync(join(here, path, '..'), { recursive: true });
  fs.writeFileSync(join(here, path), content);
  return join(here, path);
}

async function api(method: string, path: string, body?: Buffer) {
  const sent = request({ socketPath: host.socket, method, path: `/containers/${path}` }).end(body);
  const [response] = await once(sent, 'response');
  const header = Buffer.from(response.headers['x-docker-container-path-stat'] ?? '', 'base64').toString();
  const text = Buffer.concat(await response.toArray()).toString();
  return { status: response.statusCode, text, stat: header && JSON.parse(header) };
}

const clients = [{ name: 'our client', path: 'tscluster' }, ...dockerClients().slice(isAll ? 0 : -1)];

describe.each(clients)('cp with $name', ({ path = '' }) => {
  beforeEach(({ skip }) => skip(path === ''));
  const attempt = (...args: string[]) => {
    const env = { ...process.env, DOCKER_HOST: `unix://${host.socket}`, DOCKER_CONFIG: join(host.dir, 'docker') };
    return path === 'tscluster' ? host.cli(['cp', ...args]) : execute(path, ['cp', ...args], { env });
  };
  const cp = async (...args: string[]) => expect(await attempt(...args)).toMatchObject({ code: 0, stderr: '' });
  /** A name that no other test uses. */
  const own = () => here.slice(-6);

  test('needs no program in the image', async () => {
    await cp('bare:/data/file', join(here, 'out'));
    write('folder/deep/file');
    await cp(join(here, 'folder'), `bare:/${own()}`);
    await cp('bare:/', join(here, 'root'));
    expect([read('out'), read(`root/${own()}/deep/file`)]).toEqual(['bare', 'folder/deep/file']);
    expect(fs.readdirSync(join(here, 'root/proc'))).toEqual([]);
  });

  test("has the daemon's rights, keeps owners, and with -a gives the files to the container's user", async () => {
    const folder = `/tmp/${own()}`;
    await sh('weak', `umask 077; mkdir ${folder}; echo private > ${folder}/dump`);
    await cp(`weak:${folder}/dump`, here);
    expect(read('dump')).toBe('private\n');
    fs.chownSync(write('file'), 1234, 5678);
    fs.chmodSync(join(here, 'file'), 0o2750);
    await cp(join(here, 'file'), `weak:${folder}/kept`);
    await cp('-a', join(here, 'file'), `weak:${folder}/given`);
    expect(await sh('weak', `cd ${folder}; stat -c '%u:%g %a' kept given`)).toBe('1234:5678 2750\n33:44 2750\n');
  });

  test('copies a link itself, but where it leads with a slash or with -L', async () => {
    const at = `/tmp/${own()}`;
    await sh('box', `mkdir -p ${at}/www; cd ${at}; echo page > www/f; ln -s www one; ln -s one two; ln -s two/f file`);
    await cp(`box:${at}/two`, join(here, 'link'));
    await cp(`box:${at}/two/`, join(here, 'slash'));
    await cp('-L', `box:${at}/two`, here);
    await cp('-L', `box:${at}/file`, here);
    expect(fs.readlinkSync(join(here, 'link'))).toBe('one');
    expect(['slash/f', 'two/f', 'file'].map(read)).toEqual(['page\n', 'page\n', 'page\n']);
    fs.symlinkSync('slash', join(here, 'local'));
    await cp(join(here, 'local'), `box:${at}/a`);
    await cp(`${here}/local/`, `box:${at}/b`);
    await cp('-L', join(here, 'local'), `box:${at}/c`);
    await cp(write('new'), `box:${at}/file`);
    expect(await sh('box', `cd ${at}; readlink a; cat b/f c/f www/f`)).toBe('slash\npage\npage\nnew');
  });

  test.each(['/volume', '/memory'])('keeps long names, hard links, pipes and times in %s', async (mount) => {
    const long = `tree/${'é'.repeat(100)}/${'n'.repeat(200)}`;
    fs.linkSync(write(long), join(here, 'tree/second'));
    execFileSync('mkfifo', [join(here, 'tree/pipe')]);
    for (const name of [long, 'tree']) fs.utimesSync(join(here, name), 1e9, 1e9);
    await cp(join(here, 'tree'), `box:${mount}/${own()}`);
    const seen = await sh('box', `cd ${mount}/${own()}; stat -c '%h %Y' second; stat -c %Y .; stat -c %F pipe`);
    expect(seen).toBe('2 1000000000\n1000000000\nfifo\n');
    await cp(`box:${mount}/${own()}`, join(here, 'back'));
    const stat = (name: string) => fs.lstatSync(join(here, 'back', name));
    expect([read(long.replace('tree', 'back')), stat('second').nlink, stat('pipe').isFIFO()]).toEqual([long, 2, true]);
  });

  test('says what is read-only, and writes to a volume of a read-only container', async () => {
    const file = write('large', Buffer.alloc(8_000_000));
    expect((await attempt(file, 'fixed:/tmp')).stderr).toContain('container rootfs is marked read-only');
    expect((await attempt(file, 'fixed:/ro')).stderr).toContain('mounted volume is marked read-only');
    await cp(file, `fixed:/rw/${own()}`);
    expect(await sh('fixed', `wc -c < /rw/${own()}`)).toBe('8000000\n');
  });

  test('copies out a link in a folder whose name fills a tar header', async () => {
    const folder = `${own()}/`.padEnd(99, 'd');
    await sh('box', `mkdir -p /tmp/${folder}; cd /tmp/${folder}; ln -s z a; echo last > z`);
    await cp(`box:/tmp/${own()}`, here);
    expect(read(`${folder}/a`)).toBe('last\n');
  });

  test('says that a file is missing, or that its container has ended', async () => {
    expect((await attempt('-L', 'box:/none', here)).stderr).toMatch(
      /Could not find the file \/none|No such container:path/,
    );
    expect((await attempt(write('file'), 'ended:/tmp')).stderr).toContain('is not running');
  });

  test('replaces no folder by a file', async () => {
    await sh('box', `mkdir -p /tmp/${own()}/name/kept`);
    expect((await attempt(write('name'), `box:/tmp/${own()}`)).stderr).toContain('cannot overwrite directory');
    expect(await sh('box', `ls /tmp/${own()}/name`)).toBe('kept\n');
  });
});

describe('the archive of a container', () => {
  test('replaces a folder by a file unless that is forbidden, and may be compressed', async () => {
    await sh('box', 'mkdir -p /tmp/types/name/old');
    write('name');
    expect((await api('PUT', 'box/archive?path=/tmp/types&noOverwriteDirNonDir=1', tar('name'))).status).toBe(400);
    expect((await api('PUT', 'box/archive?path=/tmp/types', gzipSync(tar('name')))).status).toBe(200);
    expect(await sh('box', 'cat /tmp/types/name')).toBe('name');
  });

  test('that is cut off, or names the folder above, changes nothing', async () => {
    await sh('box', 'mkdir /tmp/cut; echo old > /tmp/cut/file');
    write('file', 'x'.repeat(5000));
    const put = async (archive: Buffer) => (await api('PUT', 'box/archive?path=/tmp/cut', archive)).text;
    expect(await put(tar('file').subarray(0, 2000))).toContain('it ends in the middle of an entry');
    expect(await put(tar('-P', '--transform=s,^,../,', 'file'))).toContain('is outside of');
    expect(await put(Buffer.from('text'.repeat(500)))).toContain('send a tar archive');
    expect(await sh('box', 'ls -A /tmp/cut; cat /tmp/cut/file')).toBe('file\nold\n');
  });

  test('names the end of a chain of links, also a missing one', async () => {
    await sh('box', 'cd /tmp; ln -s ../var/run/none last; ln -s last first');
    expect((await api('HEAD', 'box/archive?path=tmp/first')).stat).toMatchObject({ linkTarget: '/run/none' });
    expect((await api('HEAD', 'box/archive?path=tmp/first/')).status).toBe(404);
  });

  test('is not left by any link', async () => {
    write('planted');
    const targets = [outside, `..${'/..'.repeat(20)}${outside}`, `/host/${process.pid}/root${outside}`];
    for (const [at, target] of targets.entries()) {
      await sh('box', `ln -s ${target} /tmp/out${at}`);
      expect((await api('GET', `box/archive?path=/tmp/out${at}/file`)).status).toBe(404);
      expect((await api('PUT', `box/archive?path=/tmp/out${at}`, tar('planted'))).status).toBe(404);
      await api('PUT', 'box/archive?path=/tmp', tar(`--transform=s,^,out${at}/,`, 'planted'));
    }
    expect(fs.readdirSync(outside)).toEqual(['file']);
  });

  test('is not left by a folder that becomes a link during the copy', async () => {
    await sh('box', 'mkdir /tmp/swap');
    for (const name of ['a', 'b']) write(`swap/${name}`);
    const archive = tar('swap/a', 'swap/b');
    const sent = request({ socketPath: host.socket, method: 'PUT', path: '/containers/box/archive?path=/tmp' });
    sent.write(archive.subarray(0, 1024));
    await until('the first file is there', () => sh('box', 'cat /tmp/swap/a'));
    await sh('box', `rm -r /tmp/swap; mkdir -p ${outside}; ln -s ${outside} /tmp/swap`);
    const [response] = await once(sent.end(archive.subarray(1024)), 'response');
    expect([response.resume().statusCode, fs.readdirSync(outside)]).toEqual([200, ['file']]);
    expect(await sh('box', `ls ${outside}; rm -r ${outside}`)).toBe('b\n');
  });

  test("is made by a process that has the container's root, can run nothing there, and ends with its client", async () => {
    const sent = request({ socketPath: host.socket, method: 'PUT', path: '/containers/bare/archive?path=/data' });
    write('unfinished', 'x'.repeat(5000));
    sent.on('error', () => {}).write(tar('unfinished').subarray(0, 2000));
    const pid = await until('it writes', async () => {
      const { stdout } = await execute('pgrep', ['-f', `^[^ ]*node .*__copy .*${host.dir}`]);
      return fs.readdirSync(`/proc/${stdout.trim()}/root/data`).length === 2 ? stdout.trim() : undefined;
    });
    const mounts = fs.readFileSync(`/proc/${pid}/mountinfo`, 'utf8').trim().split('\n');
    expect(mounts.filter((line) => !/nosuid,nodev,noexec/.test(line) || / - proc /.test(line))).toEqual([]);
    sent.destroy();
    await until('it has ended', async () => (fs.existsSync(`/proc/${pid}`) ? undefined : true));
    await host.ok(['cp', 'bare:/data', here]);
    expect(fs.readdirSync(join(here, 'data'))).toEqual(['file']);
  });
});

test('a config and a secret can be run', async () => {
  for (const kind of ['config', 'secret'])
    await host.ok([kind, 'create', 'script', write('script', '#!/bin/sh\necho "$0"; exec "$@"\n')]);
  const files = '--config source=script,target=/start,mode=0555 --secret source=script,mode=0555';
  await create('scripted', words(`${files} busybox /start sleep 9999`));
  const state = () => host.ok([...words('service ps --no-trunc scripted --format'), '{{.CurrentState}} {{.Error}}']);
  expect(await until('it has started', async () => /Running|denied/.exec(await state())?.[0])).toBe('Running');
  expect(await sh('scripted', '/run/secrets/script')).toBe('/run/secrets/script\n');
});

test.each(['sleep 9999', 'yes', 'while echo y; do sleep 0.1; done'])(
  'exec ends with its command while a child has the output: %s',
  async (child) => {
    const run = await host.cli(['exec', 'box', 'sh', '-c', `(${child}) >&2 & echo started; exit 3`]);
    expect([run.code, run.stdout]).toEqual([3, 'started\n']);
  },
);

describe('inspect', () => {
  const health = async (name: string) => JSON.parse((await api('GET', `${name}/json`)).text).State.Health;

  test('has the last five results of a health check, and its failures in a row', async () => {
    const check = 'echo checking; if [ -e /slow ]; then sleep 300; fi; test ! -e /bad';
    const timing = words('--health-interval 200ms --health-timeout 1s --health-retries 1000');
    await create('probed', ['--health-cmd', check, ...timing, ...words('busybox sleep 9999')]);
    await untilRunning('probed');
    const after = (what: string, isThere: (state: Awaited<ReturnType<typeof health>>) => boolean) =>
      until(what, async () => [await health('probed')].find(isThere));
    await sh('probed', 'touch /bad');
    const failing = await after('six have failed', ({ FailingStreak }) => FailingStreak >= 6);
    expect([failing.Status, failing.Log.length]).toEqual(['healthy', 5]);
    const time = expect.stringMatching(/^20\d\d-.*Z$/);
    expect(failing.Log).toContainEqual({ Start: time, End: time, ExitCode: 1, Output: 'checking\n' });
    await sh('probed', 'touch /slow');
    const slow = await after('one is too slow', ({ Log }) => Log.at(-1).ExitCode === -1);
    expect(slow.Log.at(-1).Output).toMatch(/^Health check exceeded timeout \(1s\)/);
    await sh('probed', 'rm /slow /bad');
    expect((await after('it is well', ({ FailingStreak }) => FailingStreak === 0)).Log.at(-1).ExitCode).toBe(0);
    await host.ok(words('service rm probed'));
  });

  test("shows the image's health check, and none where there is none", async () => {
    await create('checked', ['checked']);
    await untilRunning('checked');
    expect(await health('checked')).toMatchObject({
      Status: 'healthy',
      Log: expect.arrayContaining([expect.objectContaining({ Output: 'fine\n' })]),
    });
    expect(await health('box')).toBeUndefined();
  });

  test("and ps show what the image sets, from the container's start to after its end", async () => {
    const list = async (state: string) =>
      (await host.ok(words(`ps -a -f name=described -f health=${state} --format {{.Status}}`))).trim() || undefined;
    await create('described', words('--no-resolve-image -e A=1 described'));
    expect(await until('it starts', () => list('starting'))).toMatch(/^Up .* \(health: starting\)$/);
    expect(await sh('described', 'touch /dev/shm/up; id -u')).toMatch(/^1000\b/);
    expect(await until('it is healthy', () => list('healthy'))).toMatch(/^Up .* \(healthy\)$/);
    const inspect = async () => JSON.parse(await host.ok(words('container inspect described.1')))[0];
    const Env = ['A=1', expect.stringMatching(/^PATH=/)];
    const Config = { Env, User: '1000', Labels: { vendor: 'x' }, ExposedPorts: { '80/tcp': {} } };
    expect(await inspect()).toMatchObject({ Path: 'sleep', Args: ['9999'], Config });
    await host.ok(words('service stop described'));
    expect(await until('it has ended', () => list('unhealthy'))).toMatch(/^Exited/);
    expect(await inspect()).toMatchObject({ Path: 'sleep', Config });
  });
});
