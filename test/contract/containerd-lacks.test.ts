/** What a real container's failure is recorded as lacking. Needs root. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { busyboxImage, pushImage } from '../fixtures/images.ts';
import { type ContainerdHost, makeTask, startContainerdHost } from './containerd-host.ts';

let host: ContainerdHost;
let executor: ReturnType<ContainerdHost['executor']>;

beforeAll(async () => {
  host = await startContainerdHost();
  await pushImage(`http://${host.registry}`, 'library/busybox:latest', await busyboxImage());
  executor = host.executor();
});

afterAll(() => host.close());

const mount = (Target: string) => ({
  Mounts: [{ Type: 'bind', Source: mkdtempSync(join(host.directory, 'empty-')), Target }],
});
const check = (...Test: string[]) => ({
  Command: ['sleep', '1000'],
  StopGracePeriod: 1e6,
  Healthcheck: { Test, Interval: 1e8, Retries: 1 },
});

test.each([
  ['an image that the registry lacks', () => ({ Image: `${host.registry}/nosuch:1` }), 'image'],
  ['an unknown user', () => ({ User: 'alice' }), 'user'],
  ['an unknown program', () => ({ Command: ['nope'] }), 'program'],
  ['an unknown program behind init', () => ({ Command: ['/no/such'], Init: true }), 'program'],
  ["a check's unknown program", () => check('CMD', 'curl', 'localhost'), 'check-program'],
  ["a shell check's unknown program", () => check('CMD-SHELL', 'curl -f localhost || exit 1'), 'check-program'],
  ['a crash', () => ({ Command: ['sh', '-c', 'exit 127'], Init: true }), undefined],
  ['a failing check', () => check('CMD', 'false'), undefined],
  ["a failing check of the shell's own", () => check('CMD-SHELL', 'exit 127'), undefined],
  ['a program under a mount', () => ({ Command: ['/app/start'], ...mount('/app') }), undefined],
  ["a check's program under a mount", () => ({ ...check('CMD-SHELL', '/app/check'), ...mount('/app') }), undefined],
  ['a missing path on the node', () => ({ Mounts: [{ Type: 'bind', Source: '/no/such', Target: '/a' }] }), undefined],
  ['a registry that is away', () => ({ Image: `${host.registry.replace(/\d+$/, '1')}/app:1` }), undefined],
])('%s is recorded as lacking: $2', async (_, describe, lack) => {
  const task = makeTask({ Command: ['true'], ...describe() });
  const controller = executor.controller(task, { secret: () => undefined, config: () => undefined });
  const { signal } = new AbortController();
  const run = async () => {
    await controller.prepare(signal);
    await controller.start(signal);
    return (await controller.wait(signal)).exitCode;
  };
  expect(await run().catch(String)).not.toBe(0);
  expect(controller.failureReason()).toBe(lack);
  await controller.remove();
});
