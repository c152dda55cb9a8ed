/** Follows the guides in docs/ on real hosts. Each page continues with the cluster of the one before. */
import { afterAll, beforeAll, describe, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { blocksIn, Guide } from './guide.ts';
import { Hosts } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let guide: Guide;

describe.skipIf(findProgram('docker') === undefined)('the guides', () => {
  let hasFailed = false;

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsdoc', network: '10.96.18', count: 4 });
    guide = new Guide(hosts);
    await serveLocalImages(hosts);
    await Promise.all(hosts.hosts.map((host) => host.start()));
  });
  afterAll(() => hosts?.down());

  test.for(['first-cluster', 'from-swarm', 'remote-access', 'runbook', 'backup'])(
    '%s works as it is written',
    async (page, context) => {
      context.skip(hasFailed, 'it needs the cluster of the page before');
      context.onTestFailed(() => {
        hasFailed = true;
      });
      await guide.follow(blocksIn(`docs/${page}.md`));
    },
  );
});
