/** The table of everyday Compose lines under Docker Compose, and as a stack under runc and crun. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { isCrunBefore, wrapCrun } from '../fixtures/crun.ts';
import { expected, fillHostFolder, lookInside, projectOf } from '../fixtures/everyday-lines.ts';
import { composeProgram } from '../support/compose.ts';
import { beCalm, formCluster } from './cluster.ts';
import { Hosts } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { Laptop } from './laptop.ts';

const compose = findProgram('dockerd') && composeProgram();
let hosts: Hosts;
let laptop: Laptop;

function writeProject(common = {}): void {
  laptop.write(projectOf({ folder: join(hosts.dir, 'srv'), socket: hosts.host(1).socket }, common));
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'evl', network: '10.202.178', count: 1 });
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
  await hosts.host(1).start(['--runtime', `crun=${wrapCrun(hosts.dir)}`]);
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
  laptop = await Laptop.up(hosts);
  await laptop.ok(fillHostFolder(join(hosts.dir, 'srv')));
});
afterAll(() => hosts?.down());

test.skipIf(!compose)('the table says what containers see under Docker', async () => {
  writeProject();
  await laptop.startDocker();
  try {
    await laptop.ok(`${compose} up --detach`);
    const seen = await lookInside((service, script) => {
      laptop.write({ script });
      return laptop.ok(`${compose} exec -T ${service} sh -c "$(cat script)" </dev/null`);
    });
    expect(seen).toEqual({ main: expected, exec: expected });
  } finally {
    await laptop.run(`${compose} down`);
    await laptop.stopDocker();
  }
});

test.for(['runc', 'crun'])('containers see the same under %s', async (runtime) => {
  const host = hosts.host(1);
  writeProject({ runtime });
  await laptop.ok(`tscluster stack deploy --detach=false ${runtime}`);
  const seen = await lookInside((service, script) => host.ok(['exec', `${runtime}_${service}.1`, 'sh', '-c', script]));
  // design/runtimes.md lists this.
  const differences = runtime === 'crun' && isCrunBefore(11) ? { 'tmpfs: [/run]': 'tmpfs 1777 writable' } : {};
  const wanted = { ...expected, ...differences };
  expect(seen).toEqual({ main: wanted, exec: wanted });
});
