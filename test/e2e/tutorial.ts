/** What the reader of docs/first-week.md has: hosts, a laptop, domains, and storage for backups. */
import { spawn } from 'node:child_process';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { bundles } from '../../scripts/package/bundle.ts';
import { type Files, programFiles as packagedFiles, writeFiles } from '../../scripts/package/tree.ts';
import { version } from '../../src/lib/installation.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { nginxImage, pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { startPebble } from '../support/pebble.ts';
import { beCalm } from './cluster.ts';
import { blocksIn, Guide } from './guide.ts';
import { type Host, type Hosts, projectDir, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { Laptop } from './laptop.ts';
import { getVersion, lastRelease } from './previous-version.ts';

export const lacksPrograms = ['restic', 'rclone', 'pg_ctlcluster'].some((name) => findProgram(name) === undefined);

/** Both versions are today's program: the week uses today's features. upgrade.test.ts starts from a release. */
function install(host: Host, files: Files, installed: string): void {
  writeFiles(join(host.dir, 'package'), {
    ...files,
    'package.json': JSON.stringify({ version: installed }),
    tscluster: "#!/usr/bin/env node\nrequire('./dist/cli/main.js');",
  });
}

async function serveImages(hosts: Hosts): Promise<void> {
  await serveLocalImages(hosts);
  const [registry] = hosts.mirrors;
  await pushImage(registry, 'library/nginx:alpine', await nginxImage());
  await pushImage(registry, 'library/postgres:17-alpine', postgresImage());
}

/** A restic repository outside the cluster. `Hosts.down` ends it. */
async function serveRepository(hosts: Hosts): Promise<string> {
  const address = `${hosts.outside}:8000`;
  spawn('rclone', ['serve', 'restic', '--addr', address, join(hosts.dir, 'restic')], { stdio: 'ignore' });
  await until('rclone listens', () => fetch(`http://${address}/`));
  return `rest:http://${address}/shop`;
}

/** Forms the guide's cluster of three managers, or of the only host. Pebble is its CA and DNS. */
export async function setUpTutorial(
  hosts: Hosts,
  sites = ['shop', 'www.shop', 'staging'],
): Promise<{ guide: Guide; laptop: Laptop }> {
  await serveImages(hosts);
  const manager = hosts.host(1);
  const files = packagedFiles(await bundles());
  const pebble = await startPebble(hosts.dir, hosts.outside);
  const laptop = await Laptop.up(hosts);
  const guide = new Guide(hosts, {
    laptop,
    command: (host) => join(host.dir, 'package/tscluster'),
    install: (host) => install(host, files, version),
  });
  const settings = [
    ...[`SSL_CERT_FILE=${pebble.caFile}`, `TEST_DNS=${pebble.dns}`, 'NO_PROXY=*', 'no_proxy=*'],
    `NODE_OPTIONS=--import=${join(projectDir, 'test/e2e/own-dns.mjs')}`,
    `NODE_COMPILE_CACHE=${join(hosts.dir, 'cache')}`,
  ];
  for (const host of hosts.hosts) {
    install(host, files, getVersion(lastRelease));
    writeFiles(host.dir, { 'daemon.env': `${settings.join('\n')}\n` });
  }
  await Promise.all(hosts.hosts.map((host) => guide.start(host)));
  const forming = blocksIn('docs/install.md', 'Forming a cluster by hand');
  await guide.follow(hosts.hosts.length === 1 ? forming.slice(0, 1) : forming);

  // On a slow machine, automatic rebalancing would begin in the middle of some step.
  await manager.ok([...beCalm, '--rebalance', 'off']);
  await manager.ok(['secret', 'create', 'eab', '-'], pebble.externalAccount);
  await manager.ok(['update', '--acme-directory', pebble.directory, '--acme-eab', 'eab']);
  for (const name of sites) await pebble.point(`${name}.example.com`, manager.address);
  laptop.write({
    'restic.env': `RESTIC_REPOSITORY=${await serveRepository(hosts)}\nRESTIC_PASSWORD=two\n`,
    'root.pem': pebble.rootPem,
    '.curlrc': `max-time 30\ncacert ${laptop.dir}/root.pem\nconnect-to "::${manager.address}:"\n`,
  });
  cpSync(join(projectDir, 'stacks/shop'), laptop.dir, { recursive: true });
  return { guide, laptop };
}
