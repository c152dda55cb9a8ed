/**
 * How punctual a large manager is: how late the event loop of the leader is at rest and while a
 * service of 100 replicas is created and removed. Usage: `npm run bench:delay -- [MEGABYTES]`, 400
 * by default, on top of what the daemon itself needs. Needs root.
 */
import { setTimeout as pause } from 'node:timers/promises';
import { askProbe, probeFlags } from './probe.ts';
import { markdown } from './report.ts';
import { clearHosts, Subject } from './subject.ts';
import { createService, serviceSpec, tests } from './tests.ts';

process.env['BALLAST_MB'] = process.argv[2] ?? '400';

try {
  const subject = await Subject.up('tscluster', { nodeFlags: probeFlags('ballast.mjs') });
  const ground = await subject.settled();
  /** Since the last call. */
  const delays = async () => (await askProbe<number[]>(ground.leader)).map((ms) => ms.toFixed(0));
  await delays();
  await pause(10_000);
  const rows = [['at rest', ...(await delays())]];
  // It pulls the image and starts the DNS process.
  await createService(ground, serviceSpec(ground, 'first', 3));
  rows.push(['the first container', ...(await delays())]);
  await tests['create 100']?.(ground);
  rows.push(['creating and removing 100', ...(await delays())]);
  console.log(
    markdown([`ms late, at ${subject.memory().daemon.toFixed(0)} MB`, 'p99', 'max', 'own p99', 'own max'], rows),
  );
} finally {
  await clearHosts();
}
