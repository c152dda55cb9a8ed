/**
 * The pause and the room of a backup, by a node's own code on a disk in a file. Signals stand in
 * for the freezer. Nothing is uploaded, since that follows the pause and takes minutes at 10 GB.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { realClock } from '../src/lib/real.ts';
import { settleMs } from '../src/worker/storage/changed-files.ts';
import { Volumes } from '../src/worker/storage/volumes.ts';
import { must, until } from '../test/e2e/hosts.ts';
import { getVerdict, median } from './swarm/report.ts';

/** Without reflinks, the goal is the time of `cp -a`. */
const reflinkGoalSeconds = 2;
const data = 'disk/data/_data';
const asPostgres = 'setpriv --reuid=postgres --regid=postgres --clear-groups';

type Pause = (work: () => Promise<unknown>) => Promise<void>;

class Disk {
  readonly root = mkdtempSync(join(tmpdir(), 'tsc-bench-pauses-'));

  static async with(type: string, gb: number, work: (disk: Disk) => Promise<void>): Promise<void> {
    const disk = new Disk();
    chmodSync(disk.root, 0o755);
    try {
      const inodes = type === 'ext4' ? '-i 8192' : '';
      await disk.sh(`mkdir disk; truncate -s ${Math.ceil(gb)}G image; mkfs.${type} -q ${inodes} image
        mount -o loop image disk; losetup --direct-io=on $(findmnt -no SOURCE disk) || true; mkdir -p ${data}`);
      await work(disk);
    } finally {
      await disk.sh('! mountpoint -q disk || umount -l disk');
      rmSync(disk.root, { recursive: true });
    }
  }

  sh(script: string): Promise<string> {
    return must('sh', ['-ec', `cd "$1"; ${script}`, 'sh', this.root]);
  }

  /** Returns the pause, and the most room that the backup took. */
  async backUp(pause: Pause): Promise<{ readonly seconds: number; readonly bytes: number }> {
    const directory = join(this.root, 'disk');
    const volumes = new Volumes({ directory, clock: realClock, pause: (_ids, _failure, work) => pause(work) });
    const task = { taskId: 't', slot: 'db.1', at: 0, isAnonymous: false, labels: {}, copy: false, subpath: '' };
    await volumes.use({ ...task, name: 'data', target: '/data' }, async () => {});
    const free = () => statfsSync(directory).bavail * statfsSync(directory).bsize;
    const [before, copied] = [free(), new AbortController()];
    let [least, seconds] = [before, 0];
    const sample = () => (least = Math.min(least, free()));
    const timer = setInterval(sample, 20);
    const onCopied = (ms: number) => {
      seconds = ms / 1000;
      sample();
      copied.abort();
    };
    const request = { names: ['data'], isLive: false, pauseLimitMs: 3_600_000, signal: copied.signal, onCopied };
    try {
      await volumes.archives.save({ ...request, onProgress() {}, async write() {} });
    } catch (error) {
      if (!copied.signal.aborted) throw error;
    } finally {
      clearInterval(timer);
    }
    return { seconds, bytes: before - least };
  }
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const began = performance.now();
  await work();
  return (performance.now() - began) / 1000;
}

/** The median and the range. */
function spread(seconds: readonly number[]): string {
  const sorted = seconds.toSorted((a, b) => a - b).map((one) => one.toFixed(2));
  return `${sorted[Math.floor(sorted.length / 2)]} s (${sorted[0]} to ${sorted.at(-1)})`;
}

/** Returns what ends it. */
function runAsPostgres(disk: Disk, command: string): { readonly pid: number; end(): Promise<unknown> } {
  const child = spawn('sh', ['-c', `exec ${asPostgres} ${command}`], { cwd: disk.root, stdio: 'ignore' });
  const ended = once(child, 'exit');
  return { pid: child.pid ?? Number.NaN, end: () => (child.kill('SIGINT'), ended) };
}

function pauseOf(server: number): Pause {
  return async (work) => {
    process.kill(server, 'SIGSTOP');
    const children = readFileSync(`/proc/${server}/task/${server}/children`, 'utf8').match(/\d+/g) ?? [];
    for (const pid of children) process.kill(Number(pid), 'SIGSTOP');
    await work().finally(() => [...children, server].map((pid) => process.kill(Number(pid), 'SIGCONT')));
  };
}

/** Random updates and a checkpoint before each round change every file of the large table. */
export async function pauseOfPostgres(type: string, gb: number, rounds: number): Promise<void> {
  const bin = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin`;
  await Disk.with(type, 2 + gb * 2.5, async (disk) => {
    const client = `-h ${disk.root}/sockets -U postgres postgres`;
    await disk.sh(`mkdir sockets; chown postgres sockets ${data}; ${asPostgres} ${bin}/initdb --no-sync ${data}`);
    const settled = sleep(settleMs);
    const settings = '--listen_addresses= --wal_level=minimal --max_wal_senders=0 --autovacuum=off';
    const server = runAsPostgres(disk, `${bin}/postgres -D ${data} -k ${disk.root}/sockets ${settings}`);
    try {
      await until('the database answers', () => disk.sh(`${bin}/psql -c 'select 1' ${client}`));
      // With its pages a tenth full, a unit of scale has 139 MB, and is quick to make.
      await disk.sh(`${bin}/pgbench -i -I dtGp -F 10 -s ${Math.ceil(gb / 0.139)} ${client}`);
      const writer = runAsPostgres(disk, `${bin}/pgbench -n -R 50 -T 3600 ${client}`);
      await settled;
      const checkpoint = () => sleep(2_000).then(() => disk.sh(`${bin}/psql -c checkpoint ${client}`));
      await measurePostgres(disk, { type, rounds, checkpoint, pause: pauseOf(server.pid) }).finally(writer.end);
    } finally {
      await server.end();
    }
  });
}

interface Database {
  readonly type: string;
  readonly rounds: number;
  readonly checkpoint: () => Promise<unknown>;
  readonly pause: Pause;
}

async function measurePostgres(disk: Disk, { type, rounds, checkpoint, pause }: Database): Promise<void> {
  const [pauses, copies, rooms]: [number[], number[], number[]] = [[], [], []];
  const gbOf = async (folder: string) => Number.parseInt(await disk.sh(`du -sb ${folder}`), 10) / 1e9;
  const changed = `cd ${data}; find . -type f -newerct '${settleMs / 1000} seconds ago' -print0`;
  const copy = () => disk.sh(`${changed} | xargs -0 cp -a --parents -t "$1/disk/plain"`);
  let changedGb = 0;
  for (let round = 0; round < rounds; round++) {
    await checkpoint();
    const { seconds, bytes } = await disk.backUp(pause);
    pauses.push(seconds);
    rooms.push(bytes / 1e9);
    await checkpoint();
    await disk.sh('mkdir disk/plain; sync -f disk');
    await pause(async () => copies.push(await timed(copy)));
    changedGb = await gbOf('disk/plain');
    await disk.sh('rm -r disk/plain; sync -f disk');
  }
  const size = await gbOf(data);
  const what = `PostgreSQL of ${size.toFixed(1)} GB on ${type}, of which ${changedGb.toFixed(1)} GB change`;
  const room = `room for ${(Math.max(...rooms) / size).toFixed(2)} copies`;
  const goalSeconds = type === 'ext4' ? (median(copies) ?? 0) : reflinkGoalSeconds;
  const verdict = getVerdict(median(pauses) ?? 0, 'less', goalSeconds);
  console.log(`${what}: pause ${spread(pauses)}, ${verdict}; cp -a of those ${spread(copies)}; ${room}`);
}
