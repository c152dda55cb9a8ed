/** Follows the guides in docs/ on real hosts. Each page continues with the cluster of the one before. */
import { afterAll, beforeAll, describe, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import type { Block } from '../support/markdown.ts';
import { blocksIn, Guide } from './guide.ts';
import { Hosts } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let guide: Guide;

/** These hosts have no sshd, so the steps by hand stand in for each `install`: one host, then three. */
function tutorial(): readonly Block[] {
  const [init, ...join] = blocksIn('docs/install.md', 'Forming a cluster by hand');
  const byHand = [[init], join];
  return blocksIn('docs/first-cluster.md').flatMap((block) =>
    block.text.includes('tscluster install') ? byHand.shift() : block,
  );
}

function stepsOf(page: string): readonly Block[] {
  const file = `docs/${page}.md`;
  if (page === 'first-cluster') return tutorial();
  // first-steps.test.ts has the steps that need Traefik, or a volume of the Swarm node `old1`.
  if (page === 'from-swarm')
    return ['Move a cluster', "Docker's client, and what `docker stack deploy` drops"]
      .flatMap((heading) => blocksIn(file, heading))
      .filter(({ text }) => !text.includes('old1'));
  if (page !== 'maintenance') return blocksIn(file);
  // Only two managers are left, and neither may be switched off.
  const demotion = { kind: 'sh', text: 'tscluster node demote host2' };
  // This cluster has no database for the dry run to show, and the next page still needs host2.
  return [...blocksIn(file, 'Rebooting all hosts in turn'), demotion, ...blocksIn(file, 'Draining a node').slice(-1)];
}

describe.skipIf(findProgram('docker') === undefined)('the guides', () => {
  let hasFailed = false;

  beforeAll(async () => {
    hosts = await Hosts.up({ prefix: 'tsdoc', network: '10.96.18', count: 4 });
    guide = new Guide(hosts);
    await serveLocalImages(hosts);
    await Promise.all(hosts.hosts.map((host) => host.start()));
  });
  afterAll(() => hosts?.down());

  test.for(['first-cluster', 'from-swarm', 'remote-access', 'runbook', 'maintenance', 'reference/backup-files'])(
    '%s works as it is written',
    async (page, context) => {
      context.skip(hasFailed, 'it needs the cluster of the page before');
      context.onTestFailed(() => {
        hasFailed = true;
      });
      await guide.follow(stepsOf(page));
    },
  );
});
