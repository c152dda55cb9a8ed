/**
 * Runs the demo on four hosts of this machine: with containers where they can run, else on
 * `tscluster dev`. The last line is JSON for scripts. KEEP=1 leaves the hosts with containers
 * running.
 */

import { spawnSync } from 'node:child_process';
import { Hosts } from '../../test/e2e/hosts.ts';
import { missingForContainers } from '../../test/support/ability.ts';
import { neededForDemo } from '../../test/support/needs.ts';
import { describeEnding } from './ending.ts';
import { containerHosts, containerStage, embeddedStage, type Stage } from './stages.ts';
import { tell } from './story.ts';

const times: Record<string, number> = {};

async function step<T>(name: string, title: string, work: () => Promise<T>): Promise<T> {
  process.stdout.write(`\n== ${title}\n`);
  const start = performance.now();
  const value = await work();
  times[name] = Math.round(performance.now() - start);
  process.stdout.write(`   ${times[name]} ms\n`);
  return value;
}

function show(text: string): void {
  process.stdout.write(`${text.trimEnd().replaceAll(/^/gm, '   ')}\n`);
}

async function reportFailure(error: unknown, stage: Stage | undefined): Promise<void> {
  process.stderr.write(`\ndemo failed: ${(error as Error).message}\n`);
  process.stderr.write(`${(await stage?.hosts[0]?.cli(['service', 'ps', 'web', '--no-trunc']))?.stdout ?? ''}\n`);
  for (const host of stage?.hosts ?? [])
    process.stderr.write(`\n-- last lines of ${host.name}'s daemon\n${host.logTail()}\n`);
}

function howToLook({ hosts }: Stage): void {
  const lines = hosts.map(
    (host) => `export TSCLUSTER_HOST=unix://${host.socket}   # ${host.name}, or DOCKER_HOST for the docker client`,
  );
  const { prefix, network } = containerHosts;
  process.stdout.write(
    `\nThe cluster stays up. To look at it:\n${lines.join('\n')}\n  bin/tscluster node ls\n  nsenter --net=/run/netns/${prefix}1 curl -s http://${network}.1:8080/\nTo end it: npm run demo:down\n`,
  );
}

const reason = missingForContainers(neededForDemo);
if (process.argv.includes('--down')) {
  if (reason === undefined) await new Hosts(containerHosts).down();
  else process.stderr.write(`demo: no hosts can be ended here: that needs ${reason}\n`);
  process.exit(reason === undefined ? 0 : 1);
}
const started = performance.now();
const runtime = reason === undefined ? 'containerd' : 'embedded';
if (reason !== undefined)
  process.stdout.write(`No containers can run here: that needs ${reason}. The demo does without them.\n`);
// The hosts' processes are detached, and would outlive Ctrl-C with their link and firewall table. This
// process blocks meanwhile, so that the demo starts nothing more.
if (reason === undefined)
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(signal, () => {
      spawnSync('setsid', ['--wait', process.execPath, ...process.execArgv, import.meta.filename, '--down']);
      process.exit(130);
    });
let stage: Stage | undefined;
let failed = false;
try {
  stage = await (reason === undefined ? containerStage(step, show) : embeddedStage(step, show));
  await tell({ stage, step, show });
} catch (error) {
  failed = true;
  await reportFailure(error, stage);
}
if (stage?.runtime === 'containerd' && process.env['KEEP'] === '1') howToLook(stage);
else await stage?.down();
if (!failed) process.stdout.write(`\n${describeEnding(reason)}\n`);
times['total'] = Math.round(performance.now() - started);
process.stdout.write(`\n${JSON.stringify({ demo: failed ? 'failed' : 'ok', runtime, ...times })}\n`);
process.exit(failed ? 1 : 0);
