import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { checkPrograms, hostPrograms, installCommand, notInstalled } from './programs.ts';

const allBut =
  (...missing: readonly string[]) =>
  (name: string) =>
    missing.includes(name) ? undefined : `/usr/bin/${name}`;

test('a host that has everything gets no warning', () => {
  expect(checkPrograms({ hasContainerd: false, find: allBut() })).toEqual([]);
});

test('the daemon names every program that is missing, what fails without it, and one command that installs them all', () => {
  const check = () => checkPrograms({ hasContainerd: false, find: allBut('nft', 'conntrack', 'containerd', 'runc') });
  expect(check).toThrowErrorMatchingInlineSnapshot(
    `[ClusterError: This host lacks programs that the daemon starts. containerd is missing: no container runs; runc is missing: no container runs; nft is missing: no container has a network; conntrack is missing: connections to tasks that have ended hang until they time out. Install them: apt-get install containerd runc nftables conntrack]`,
  );
});

test('what the daemon can do without is a warning each', () => {
  expect(
    checkPrograms({ hasContainerd: true, find: allBut('tini-static', 'docker-init', 'tini', 'containerd', 'runc') }),
  ).toEqual(['tini-static is missing: services with --init are rejected (apt-get install tini)']);
  expect(checkPrograms({ hasContainerd: true, find: allBut('tini-static') })).toEqual([]);
});

test('a program that cannot be started is named with its package', () => {
  expect(notInstalled('bridge')).toBe('bridge is not installed: apt-get install iproute2');
  expect(notInstalled('sh')).toBe('sh is not installed');
});

test('the manual has hosts install just what the daemon starts', () => {
  const page = readFileSync(new URL('../../../docs/reference/daemon.md', import.meta.url), 'utf8');
  expect(page).toContain(`\`${installCommand(hostPrograms)}\``);
});
