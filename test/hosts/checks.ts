/** What several tests ask of guests. */
import { basename } from 'node:path';
import { expect } from 'vitest';
import { running } from '../e2e/cluster.ts';
import { must } from '../e2e/hosts.ts';
import { eventually, type Guest } from './guest.ts';
import { outside } from './lab.ts';
import { onLaptop } from './laptop.ts';

/**
 * An emulated CPU can miss three heartbeats. With this, the longest grace period, a node is also
 * down only because it said so.
 */
export const bePatient = ['update', '--node-grace', '10m'];

/**
 * Runs `install` on the laptop. A starved guest can miss the time limits of a join or of `doctor`.
 * Only then the command is repeated, and has to complete its work. Gives its output.
 */
export async function install(guests: readonly Guest[]): Promise<string> {
  const args = `install --package release ${guests.map(({ name }) => `ssh://debian@${name}`).join(' ')}`;
  const first = await onLaptop(args);
  if (isInstalled(first)) return first.stdout;
  expect(first.stdout).toMatch(/^Checked:|: trying again: |: creating a cluster\nThe journal/m);
  console.error(`test:hosts: repeating install after:\n${first.stdout}`);
  return eventually(async () => {
    const again = await onLaptop(args);
    expect(again).toSatisfy(isInstalled);
    return again.stdout;
  });
}

/** The upgraded cluster has two managers, which `doctor` rightly calls a problem. */
function isInstalled({ code, stdout }): boolean {
  return code === 0 || /^\[quorum\] with two managers.*\n.*\n1 problem found/m.test(stdout);
}

/** Creates a service of one task, unless the flags say otherwise, and waits until it runs. */
export async function create(guest: Guest, name: string, args: readonly string[]): Promise<void> {
  await guest.ok(['service', 'create', '--detach', '--name', name, ...args]);
  await converged(guest, name);
}

export async function converged(guest: Guest, service: string): Promise<void> {
  const args = ['service', 'ls', '--filter', `name=${service}`, '--format', '{{.Name}} {{.Replicas}}'];
  await eventually(async () => expect(await guest.ok(args)).toMatch(new RegExp(`^${service} ([1-9])/\\1$`, 'm')));
}

/** Runs a script in the first task of a service, or in the one with this id. */
export async function inside(guest: Guest, task: string, script: string): Promise<string> {
  return (await guest.ok(['exec', task, 'sh', '-ec', script])).trim();
}

export async function nodesOf(guest: Guest, service: string): Promise<readonly string[]> {
  return (await running(guest, service)).map(({ node }) => node).sort();
}

/** The main process of each container, as containerd reports it. */
export async function pids(guest: Guest): Promise<readonly string[]> {
  const table = await guest.sh('ctr --namespace tscluster tasks ls');
  return [...table.matchAll(/^(\S+) +(\d+) +RUNNING/gm)].map(([, id, pid]) => `${id} ${pid}`).sort();
}

/** The OCI runtime that has started the service's first task, which must be on this guest. */
export async function runtimeOf(guest: Guest, service: string): Promise<string> {
  const [{ id }] = await running(guest, service);
  const program = await guest.sh(`cat /run/containerd/io.containerd.runtime.v2.task/tscluster/*${id}*/runtime`);
  return basename(program) || 'runc';
}

/** Asks from outside, with new connections: enough of them to reach each of three tasks. */
export async function expectNginx(guests: readonly Guest[], port: number): Promise<void> {
  for (const { address } of guests) {
    await eventually(async () => {
      for (let count = 0; count < 12; count++)
        expect(await must('curl', ['-sS', '-m', '20', `http://${address}:${port}/`])).toContain('Welcome to nginx!');
    });
  }
}

export async function expectWayOut(guest: Guest, task: string): Promise<void> {
  expect(await inside(guest, task, `wget -qO- http://${outside.name}/`)).toBe(outside.page);
}

/** `node ls` prints the problems of all nodes, and the advice against two managers. */
export async function expectNoWarning(guest: Guest): Promise<void> {
  const { code, stderr } = await guest.cli(['node', 'ls']);
  expect(stderr.replace(/^WARNING: with two managers, .*\n/m, '')).toBe('');
  expect(code).toBe(0);
}

/** Calls the API through a socket file that the container has mounted. */
export const pingSocket = [
  ...['perl', '-e'],
  String.raw`socket(S, 1, 1, 0); connect(S, pack 'S Z108', 1, '/docker.sock') or die "connect: $!";
    syswrite S, "GET /_ping HTTP/1.0\r\n\r\n"; print scalar <S>`,
];
export const mountSocket = ['--mount', 'type=bind,source=/run/tscluster/tscluster.sock,target=/docker.sock'];
