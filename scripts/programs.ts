/**
 * The last part of set-up: installs the Debian packages of the programs that are missing
 * (`src/worker/system/programs.ts`), and makes `.cache/path`, a folder of links to the declared programs
 * and the system's basic tools. Tests have no other `PATH`, so none passes because of a program
 * that happens to be on this machine.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findProgram, isNeeded, programs } from '../src/worker/system/programs.ts';
import { missingRight } from '../test/support/ability.ts';
import { installCompose } from '../test/support/compose.ts';
import { buildDebian13 } from '../test/support/debian13.ts';
import { installDockerClient } from '../test/support/docker-client.ts';
import { installMinio } from '../test/support/minio.ts';
import { installTraefik } from '../test/support/traefik.ts';

const links = fileURLToPath(new URL('../.cache/path', import.meta.url));
const systemFolders = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];
const withPeers = process.argv.includes('peer');
const wanted = programs.filter(
  ({ use }) => !['peer', 'guests', 'arm64', 'apps'].includes(use) || process.argv.includes(use),
);

function say(text: string): void {
  process.stderr.write(`setup: ${text}\n`);
}

/**
 * Only the files are wanted: exit code 101 keeps the services of the packages from starting
 * (Debian's policy-rc.d).
 */
function install(packages: readonly string[]): void {
  say(`installing ${packages.join(' ')}`);
  const policy = '/usr/sbin/policy-rc.d';
  const isOurs = !existsSync(policy);
  if (isOurs) writeFileSync(policy, '#!/bin/sh\nexit 101\n', { mode: 0o755 });
  if (packages.includes('openssh-server')) {
    // Otherwise this machine would accept logins from its next boot on.
    mkdirSync('/etc/ssh', { recursive: true });
    writeFileSync('/etc/ssh/sshd_not_to_be_run', '');
    say('sshd is only for test hosts: /etc/ssh/sshd_not_to_be_run keeps its service off');
  }
  const apt = (...args: string[]) =>
    spawnSync('apt-get', args, { encoding: 'utf8', env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' } });
  try {
    const get = () => apt('install', '-y', '-qq', '--no-install-recommends', ...packages);
    let result = get();
    if (result.status !== 0) {
      apt('update', '-qq');
      result = get();
    }
    if (result.status !== 0) say(`apt-get install ${packages.join(' ')}: ${result.stderr || result.error}`);
  } finally {
    if (isOurs) rmSync(policy);
  }
}

/** The programs of the packages that every Debian has; empty elsewhere. */
function basicTools(): readonly string[] {
  const list = spawnSync('dpkg-query', ['-W', '-f', '${binary:Package} ${Essential} ${Priority}\n'], {
    encoding: 'utf8',
  });
  if (list.status !== 0) return [];
  const basic = list.stdout.split('\n').filter((line) => / yes | required$/.test(line));
  const files = execFileSync('dpkg', ['-L', ...basic.map((line) => line.split(' ')[0] ?? '')], { encoding: 'utf8' });
  return files.split('\n').filter((path) => /^(\/usr)?\/s?bin\/[^/]+$/.test(path));
}

process.env['PATH'] = [process.env['PATH'], ...systemFolders].join(delimiter);
const missing = wanted.filter((program) => isNeeded(program) && findProgram(program.name) === undefined);
const packages = new Set(missing.flatMap((program) => program.package.split(' ')));
// The newest Node.js does not start without this library.
if (withPeers && spawnSync('dpkg', ['--status', 'libatomic1']).status === 1) packages.add('libatomic1');
// The programs are not needed without the privileges to create containers.
if (packages.size > 0 && missingRight() === undefined) install([...packages]);

const noTraefik = withPeers ? installTraefik(say) : undefined;
if (noTraefik !== undefined) say(`Traefik could not be installed, so it is left out: ${noTraefik}`);
const noMinio = withPeers ? installMinio(say) : undefined;
if (noMinio !== undefined) say(`MinIO could not be installed, so tests with S3 are skipped: ${noMinio}`);
const noCompose = withPeers ? installCompose(say) : undefined;
if (noCompose !== undefined) say(`Docker Compose could not be had, so nothing is compared with it: ${noCompose}`);
const noDebian13 = withPeers && missingRight() === undefined ? buildDebian13(say) : undefined;
if (noDebian13 !== undefined) say(`Debian 13 could not be built, so the tests that need it are skipped: ${noDebian13}`);
const noDocker = withPeers ? installDockerClient(say) : undefined;
if (noDocker !== undefined) say(`Docker's newest client could not be had, so its tests are skipped: ${noDocker}`);

const tools = basicTools();
rmSync(links, { recursive: true, force: true });
if (tools.length > 0) {
  mkdirSync(links, { recursive: true });
  const npm = ['npm', 'npx'].map(findProgram);
  // Not only the wanted ones: a plain set-up would hide from tests what `setup peer` has installed.
  const declared = programs.map(({ name }) => findProgram(name));
  const paths = new Map(
    [...tools, ...npm, ...declared, process.execPath].flatMap((p) => (p ? [[basename(p), p]] : [])),
  );
  for (const [name, path] of paths) symlinkSync(path, join(links, name));
}
