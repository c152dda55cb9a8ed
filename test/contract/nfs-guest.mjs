// Runs on user-mode Linux beside an NFS server that exports /run/export. Prints what it sees.
// It loads the built code, because compiling the sources takes minutes on that kernel.
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';

const dist = process.argv[2];
const { realClock } = await import(`${dist}/lib/real.js`);
const { Volumes } = await import(`${dist}/worker/storage/volumes.js`);

const say = (what, value) => process.stdout.write(`= ${what}: ${value}\n`);
const mounts = () => readFileSync('/proc/mounts', 'utf8').match(/ nfs4 /g)?.length ?? 0;
/** The time limits of programs end when the test says so. */
const limits = new Set();
function timer(_delayMs, run) {
  limits.add(run);
  return () => limits.delete(run);
}
const volumes = new Volumes({ directory: '/run/volumes', clock: { ...realClock, timer } });
const nfs = { type: 'nfs', device: ':/', options: 'addr=localhost,nfsvers=4,noac' };
const request = { slot: 'web.1', at: 0, isAnonymous: false, labels: {}, target: '/data', copy: true, subpath: '' };
const use = (name, taskId, fileSystem) =>
  volumes.use({ ...request, name, taskId, fileSystem }, (work) => work('/run/image'));
const failure = (work) =>
  work.then(
    () => 'no error',
    (error) => error.message,
  );

setInterval(() => {}, 60_000); // without real time limits, nothing else keeps this process alive
mkdirSync('/run/image/data', { recursive: true });
writeFileSync('/run/image/data/seed', 'from the image');

say('no version', await failure(use('bad', 'bad', { ...nfs, options: 'addr=127.0.0.1,nolock' })));
say('no export', await failure(use('bad', 'bad', { ...nfs, device: ':/nosuch' })));
await volumes.release('bad');

const root = await use('share', 'one', nfs);
await use('share', 'two', nfs);
say('mounts for two tasks', mounts());
say('on the server', readFileSync('/run/export/seed', 'utf8'));
await volumes.release('two');
await use('second', 'two', { type: 'nfs4', device: 'localhost:/', options: 'rw,noatime,timeo=14,nolock' });
await volumes.release('two');
await volumes.remove('second');
say('after volume rm', readdirSync('/run/export'));

execFileSync('rpc.nfsd', ['0']);
// More calls than Node.js has threads for files.
const binds = [1, 2, 3, 4, 5].map((at) => volumes.hasBindSource(`${root}/${at}`, false));
const stuck = [use('share', 'three', nfs), ...binds].map(failure);
while (limits.size < stuck.length) await readFile('/proc/uptime');
say('meanwhile', await readFile(`${await use('plain', 'four')}/seed`, 'utf8'));
say(
  'listed',
  (await volumes.list(true)).map(({ name }) => name),
);
for (const expire of [...limits]) expire();
say('stuck', [...new Set(await Promise.all(stuck))]);

const later = new Volumes({ directory: '/run/volumes', clock: realClock });
for (const task of ['three', 'one']) await later.release(task);
say('mounts at the end', mounts());
process.exit(0);
