/**
 * A part of set-up: installs the Debian packages of the programs that are missing
 * (`src/worker/system/programs.ts`), and makes `.cache/path`, a folder of links to the declared programs
 * and the system's basic tools. Tests have no other `PATH`, so none passes because of a program
 * that happens to be on this machine.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, rmSync, symlinkSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findProgram, isNeeded, programs } from '../src/worker/system/programs.ts';
import { missingRight } from '../test/support/ability.ts';
import { installCompose } from '../test/support/compose.ts';
import { installContainerd2 } from '../test/support/containerd2.ts';
import { buildDebian13 } from '../test/support/debian13.ts';
import { installDockerClient } from '../test/support/docker-client.ts';
import { installMinio } from '../test/support/minio.ts';
import { neededForDemo } from '../test/support/needs.ts';
import { installTraefik } from '../test/support/traefik.ts';

const links = fileURLToPath(new URL('../.cache/path', import.meta.url));
const systemFolders = ['/usr/local/sbin', '/usr/local/bin', '/usr/sbin', '/usr/bin', '/sbin', '/bin'];
const withPeers = process.argv.includes('peer');
const wanted = programs.filter(({ name, use }) =>
  process.argv.includes('demo')
    ? neededForDemo.includes(name)
    : !['peer', 'guests', 'arm64', 'apps'].includes(use) || process.argv.includes(use),
);
/** It has no program to look for. Two clients of the API need it. */
const peerLibrary = 'python3-docker';

function say(text: string): void {
  process.stderr.write(`setup: ${text}\n`);
}

/** Elsewhere than in CI, the demo and the tests go on with what the machine has. */
function install(packages: readonly string[]): void {
  if (findProgram('apt-get') === undefined)
    return say(`this system has no apt: install ${packages.join(' ')} yourself`);
  const script = fileURLToPath(new URL('apt/install', import.meta.url));
  const { status } = spawnSync('bash', [script, ...packages], { stdio: ['ignore', 2, 2] });
  if (status !== 0 && process.env['CI'] === 'true') process.exit(1);
}

function isInstalled(name: string): boolean {
  return String(spawnSync('dpkg-query', ['-W', '-f', '${db:Status-Status}', name]).stdout).startsWith('installed');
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
if (withPeers && !isInstalled(peerLibrary)) packages.add(peerLibrary);
// The machine's Node.js may be a build that does without it, unlike the packaged one.
if (findProgram('dpkg-query') !== undefined && !isInstalled('libatomic1')) packages.add('libatomic1');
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
const withContainerd2 = process.argv.includes('containerd2') && missingRight() === undefined;
const noContainerd2 = withContainerd2 ? installContainerd2(say) : undefined;
if (noContainerd2 !== undefined) say(`containerd 2 could not be had, so its contract is skipped: ${noContainerd2}`);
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
