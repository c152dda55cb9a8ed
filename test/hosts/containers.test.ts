/** Containers under systemd, cgroups v2, AppArmor and crun, on one guest. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { running } from '../e2e/cluster.ts';
import { converged, create, inside, mountSocket, pids, pingSocket, runtimeOf } from './checks.ts';
import { eventually, Guest } from './guest.ts';
import { foundAlone } from './guide.ts';

const guest = new Guest(4);
const idle = ['busybox', 'sleep', '86400'];

beforeAll(() => foundAlone(guest));
afterAll(() => guest.destroy());

describe('a container with a memory limit', () => {
  beforeAll(() => create(guest, 'plain', ['--limit-memory', '32M', 'whoami', 'sleep', '86400']));

  test('is started by crun', async () => {
    expect(await runtimeOf(guest, 'plain')).toBe('crun');
  });

  test('gets as much swap as memory', async () => {
    expect(await guest.sh('cat /proc/swaps')).toContain('/dev/vdb');
    const limits = await inside(guest, 'plain.1', 'cd /sys/fs/cgroup; cat memory.max memory.swap.max');
    expect(limits.split('\n').map(Number)).toEqual([32 * 2 ** 20, 32 * 2 ** 20]);
  });

  test('is confined by AppArmor, and so is exec', async () => {
    const labels = await inside(guest, 'plain.1', 'cat /proc/1/attr/current /proc/self/attr/current');
    expect(labels.split('\n')).toEqual(Array(2).fill(expect.stringMatching(/^tscluster-default\S* \(enforce\)$/)));
  });

  test('gets ENOSYS for a system call that the filter does not know, and EPERM for one that it forbids', async () => {
    const errorOf = (call: number) => inside(guest, 'plain.1', `perl -e 'syscall ${call}, 0, 0, 0, 0, 0; print $!'`);
    const [unknown, keyctl] = [999, 250];
    expect(await errorOf(unknown)).toBe('Function not implemented');
    expect(await errorOf(keyctl)).toBe('Operation not permitted');
  });
});

test('--cap-add ALL gives every capability, although the unit has fewer', async () => {
  await create(guest, 'capable', ['--cap-add', 'ALL', ...idle]);
  const bound = 'grep CapBnd /proc/1/status';
  expect(await inside(guest, 'capable.1', bound)).toBe((await guest.sh(bound)).trim());
});

describe('with no-new-privileges', () => {
  const flags = ['--security-opt', 'no-new-privileges'];

  test('processes of a container signal each other', async () => {
    await create(guest, 'hardened', [...flags, 'busybox', 'sh', '-c', 'sleep 86400 & kill $!; echo $?; sleep 86400']);
    await eventually(async () => expect(await guest.ok(['service', 'logs', '--raw', 'hardened'])).toMatch(/^\d/m));
    expect(await guest.cli(['service', 'logs', '--raw', 'hardened'])).toEqual({ code: 0, stdout: '0\n', stderr: '' });
    expect(await inside(guest, 'hardened.1', 'kill -0 1; cat /proc/1/attr/current')).toContain('tscluster-default');
    // Reading this link needs the right to trace.
    expect(await inside(guest, 'hardened.1', 'readlink /proc/1/exe')).toBe('/bin/busybox');
  });

  test('--init passes the stop signal on', async () => {
    const script = `trap 'echo got TERM >/srv/init; exit' TERM; echo started >/srv/init; sleep 86400 & wait`;
    const mount = ['--mount', 'type=bind,source=/srv,target=/srv', '--stop-grace-period', '1m'];
    const others = await pids(guest);
    await create(guest, 'init', [...flags, ...mount, '--init', 'busybox', 'sh', '-c', script]);
    await eventually(() => guest.sh('grep started /srv/init'));
    await guest.ok(['service', 'rm', 'init']);
    await eventually(async () => expect(await pids(guest)).toEqual(others));
    expect(await guest.sh('cat /srv/init')).toBe('got TERM\n');
  });
});

describe('a container that has moved its processes into a cgroup of its own', () => {
  beforeAll(async () => {
    await create(guest, 'nested', idle);
    // From outside, what systemd and Docker do inside a container.
    const [task] = await running(guest, 'nested');
    const pid = (await pids(guest)).find((line) => line.includes(task?.id ?? 'no task'))?.split(' ')[1];
    await guest.sh(`cd /sys/fs/cgroup$(cut -d: -f3 /proc/${pid}/cgroup); mkdir init; echo ${pid} >init/cgroup.procs
      echo +memory +pids >cgroup.subtree_control`);
  });

  test('is in stats', async () => {
    const format = ['--format', '{{.Name}} {{.PIDs}}'];
    expect(await guest.ok(['stats', '--no-stream', ...format])).toMatch(/^nested\.1\S* 1$/m);
  });

  test('is in top', async () => {
    const id = await guest.ok(['ps', '--quiet', '--filter', 'name=nested']);
    const top = `curl -sS --unix-socket /run/tscluster/tscluster.sock http://localhost/containers/${id.trim()}/top`;
    expect(await guest.sh(top)).toContain('sleep 86400');
  });

  test('runs exec as a user given by name', async () => {
    expect(await guest.ok(['exec', '--user', 'www-data', 'nested.1', 'id', '-u'])).toBe('33\n');
  });
});

describe("a container that mounts the API's socket", () => {
  beforeAll(() => create(guest, 'proxy', [...mountSocket, 'whoami', 'sleep', '86400']));

  test.for([
    ['a restart of the daemon', () => guest.sh('systemctl restart tscluster')],
    ['a crash of the daemon', () => guest.sh('kill -9 $(systemctl show --value --property MainPID tscluster)')],
    ['the package is installed again', () => guest.reinstall()],
  ] as const)('reaches it after %s', async ([, disturb]) => {
    const daemon = () => guest.sh('systemctl show --value --property MainPID tscluster');
    const before = { daemon: await daemon(), containers: await pids(guest) };
    await disturb();
    await eventually(() => guest.ok(['exec', 'proxy.1', 'true']));
    expect(await daemon()).not.toBe(before.daemon);
    expect(await guest.ok(['exec', 'proxy.1', ...pingSocket])).toContain('200 OK');
    expect(await pids(guest)).toEqual(before.containers);
  });
});

test('the steps in the journal get the only manager out of a full disk', async () => {
  await create(guest, 'writer', ['--stop-signal', 'SIGKILL', ...idle]);
  const [{ id }] = await running(guest, 'writer');
  const others = (await pids(guest)).filter((line) => !line.includes(id));
  const services = await guest.ok(['service', 'ls', '--quiet']);
  await guest.sh('fallocate -l $(($(stat -fc "%f * %S" /) - 80 * 2 ** 20)) /filler');
  await guest.cli(['exec', 'writer.1', 'sh', '-c', 'cat /dev/zero >/big; sync; cat /dev/zero >>/big']);
  const error = await eventually(async () => {
    // The log first uses up its share of the spare room.
    await guest.run('for _ in $(seq 8); do head -c 400000 /dev/urandom | tscluster config create c$RANDOM -; done');
    const text = /is full \(ENOSPC\).*?steps above/s.exec(await guest.sh('journalctl -u tscluster -o cat -n 100'));
    expect(text).not.toBeNull();
    return text[0].replaceAll('SERVICE', 'writer');
  });
  const [untilFreed, afterwards] = error.split(/^5\. /m).map((steps) => steps.match(/^ {2}.*/gm).join('\n'));
  expect(await guest.sh(untilFreed)).toMatch(/^\d\dM \S+ writer$/m);
  await guest.sh(`rm /filler; ${afterwards}`);
  await converged(guest, 'writer');
  expect(await guest.ok(['service', 'ls', '--quiet'])).toBe(services);
  expect(await pids(guest)).toEqual(expect.arrayContaining(others));
});
