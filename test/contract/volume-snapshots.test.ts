/** The copy of a backup beside a task that does what it likes, on real file systems. Needs root. */

import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { readTar } from '../../src/lib/tar.ts';
import { settleMs } from '../../src/worker/storage/changed-files.ts';
import { Volumes } from '../../src/worker/storage/volumes.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { lacks } from '../support/ability.ts';
import { isAll } from '../support/tier.ts';
import { acl, setAttribute } from './attribute.ts';
import { mapped } from './mapped.ts';
import { startRandomWriter } from './random-writer.ts';

const root = mkdtempSync(join(tmpdir(), 'tsc-snapshots-'));
const data = join(root, 'disk/data/_data');
const sh = (script: string, cwd = data, input?: Buffer) =>
  execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8', stdio: 'pipe', input });
/** For the node, a file has settled after this time. */
const soonMs = 30;
const clock = { ...realClock, now: () => realClock.now() + settleMs - soonMs };
const writerSeeds = Array.from({ length: isAll ? 12 : 2 }, (_, at) => at + 1);
const nothing = (): unknown => {};

/** `before` runs as the pause begins, and `after` as it ends. The files arrive in `back`. */
async function saved({ before = nothing, after = nothing, onWrite = nothing } = {}): Promise<Buffer> {
  const pause = async (_ids, _failure, work) => {
    await before();
    sh(': >copies', root);
    await work().finally(after);
  };
  const volumes = new Volumes({ directory: join(root, 'disk'), clock, pause });
  const request = { taskId: 't', slot: 'db.1', at: 0, isAnonymous: false, labels: {}, copy: false, subpath: '' };
  await volumes.use({ ...request, name: 'data', target: '/data' }, async () => {});
  await sleep(2 * soonMs);
  const parts: Uint8Array[] = [];
  await volumes.archives.save({
    names: ['data'],
    isLive: false,
    pauseLimitMs: 3_600_000,
    signal: new AbortController().signal,
    onProgress() {},
    onCopied() {},
    write: async (bytes) => void (parts.push(bytes), await onWrite()),
  });
  const archive = Buffer.concat(parts);
  sh(`rm -rf back; mkdir back; tar -xC back --numeric-owner --xattrs --xattrs-include='*'`, root, archive);
  // As `backups check` reads it.
  for await (const _ of readTar(Readable.from([archive]), { isBackup: true, needsEnd: true }));
  return archive;
}

const back = (script: string) => sh(script, join(root, 'back'));
const differences = (original = data) =>
  sh(`for way in '${original}/ back' 'back/ ${original}'; do rsync -naHAXXci --modify-window=-1 $way; done`, root);
const copiedInPause = () => sh('sort copies', root);
const rewrite = (file: string, text: string) => `echo ${text} 1<>${file}; touch -d @1000 ${file}`;
/** The task acts after the files are listed, around the next cp. */
const aroundCopy = (first: string, then = '') =>
  writeFileSync(
    join(root, 'hook'),
    `(cd ${data}; ${first})\n$real "$@"\ncode=$?\n(cd ${data}; :; ${then})\nexit $code`,
  );

beforeAll(() => {
  chmodSync(root, 0o755);
  sh('mkdir bin disk outside; echo private >outside/file', root);
  const cp = `#!/bin/sh
real=${findProgram('cp')}
printf '%s\\n' "$@" | sed -n 's,^_data/,,p' >>${root}/copies
! mv ${root}/hook ${root}/hook.ran 2>/dev/null || . ${root}/hook.ran
exec $real "$@"`;
  writeFileSync(join(root, 'bin/cp'), cp, { mode: 0o755 });
  vi.stubEnv('PATH', `${join(root, 'bin')}${delimiter}${process.env['PATH']}`);
});
afterAll(() => {
  vi.unstubAllEnvs();
  rmSync(root, { recursive: true });
});

function useDisk(type: string, megabytes = type === 'ext4' ? 64 : 320): void {
  beforeAll(() => {
    if (type === 'tmpfs') sh('mount -t tmpfs -o size=64M none disk', root);
    else sh(`rm -f image; truncate -s ${megabytes}M image; mkfs.${type} -q image; mount -o loop image disk`, root);
  });
  beforeEach(() => void sh(`rm -rf hook disk/data disk/ballast; mkdir -p ${data}; sync -f disk`, root));
  afterAll(() => void sh('umount -l disk', root));
}

/** Leaves about so much free. */
const leaveFree = (megabytes: number) =>
  sh(`sync -f .; fallocate -l $(($(df -B1M --output=avail . | tail -1) - ${megabytes}))M ballast`, join(root, 'disk'));

for (const type of ['ext4', 'xfs', 'btrfs', 'tmpfs'])
  describe.skipIf(type !== 'tmpfs' && lacks(`mkfs.${type}`))(`on ${type}`, () => {
    useDisk(type);

    test('the pause copies only what has changed, also if its size and time are as before', async () => {
      sh(`mkdir d; ${rewrite('d/rest', 'one')}; ${rewrite('d/busy', 'one')}`);
      await saved({ before: () => sh(`${rewrite('d/busy', 'two')}; echo new >d/new`) });
      expect([copiedInPause(), back('cat d/*'), differences()]).toEqual(['d/busy\nd/new\n', 'two\nnew\none\n', '']);
    });

    test('mapped pages have their values of the pause', async () => {
      sh('for file in early busy; do echo nil >$file; done');
      const [early, busy] = ['early', 'busy'].map((name) => mapped(join(data, name)));
      // A second write to a dirty page changes no time.
      for (const letters of ['nil', 'one']) await Promise.all([early(letters), busy(letters)]);
      await saved({ before: () => busy('two'), after: () => busy('end') });
      expect(back('cat early busy')).toBe('one\ntwo\n');
    });

    test('hard links that are split, joined or moved with their folder arrive so', async () => {
      sh('mkdir d; for n in 1 2 3 4; do echo one >a$n; done; ln a1 b1; ln a2 b2; cat a3 >b3; ln a4 d/b4');
      sh('touch -d @1000 a? b?');
      await saved({ before: () => sh(`rm b1 b2; ${rewrite('b1', 'two')}; cp -p a2 b2; ln -f a3 b3; mv d e`) });
      expect(back('stat -c %h a1 a2 a3 a4; cat a1 b1')).toBe('1\n1\n2\n2\none\ntwo\n');
      expect([differences(), copiedInPause()]).toEqual(['', expect.not.stringContaining('4')]);
    });

    test.each(writerSeeds)('the files of a random writer arrive as they were in the pause: seed %i', async (seed) => {
      const tellWriter = startRandomWriter(data, seed);
      const before = async () => {
        await tellWriter('pause');
        sh(`rm -rf paused; rsync -aHAXX --modify-window=-1 ${data}/ paused`, root);
      };
      await tellWriter('run');
      await saved({ before, after: () => tellWriter('run') });
      expect(differences('paused')).toBe('');
      expect(back('find . -type f -printf x').length).toBeGreaterThan(0);
    });

    test('holes are neither read nor filled', async () => {
      const write = (file: string) => `echo end | dd of=${file} bs=1G seek=500 status=none`;
      sh(`${write('rest')}; truncate -s 1G busy`);
      const archive = await saved({ before: () => sh(write('busy')) });
      expect(back('stat -c %s *; tail -qc 4 *')).toBe(`${500 * 2 ** 30 + 4}\n`.repeat(2) + 'end\n'.repeat(2));
      expect(archive.length).toBeLessThan(100_000);
    });
  });

describe('on any file system', () => {
  useDisk('ext4');
  const odd = String.raw`"$(printf -- './-a b\n\t\377')"`;
  const everyKind = (folder: string) => `mkdir -p ${folder}/deep/er ${folder}/empty; cd ${folder}
    echo x >deep/er/file; ln deep/er/file hard; ln -s /etc/passwd out; mkfifo pipe; mknod null c 1 3
    touch acl deep/own ${odd}; echo x >tool; chown -h 1234:5678 . hard out tool; chmod 4750 hard; chmod 2500 empty
    ${setAttribute('hard', 'user.note', '00ff'.repeat(50))}; ${setAttribute('empty', 'trusted.note', '01')}
    ${setAttribute('acl', 'system.posix_acl_access', acl)}; ${setAttribute('deep', 'system.posix_acl_default', acl)}
    ${setAttribute('tool', 'security.capability', '0100000200040000000000000000000000000000')}`;

  test('owners, modes, times and attributes arrive, from before the pause and from within it', async () => {
    sh(everyKind('early'));
    // A new copy of `own` inherits an ACL that the original does not have.
    const change = `echo more >>early/deep/own; chmod 700 .; ${setAttribute('early/deep/er', 'user.late', '02')}`;
    await saved({ before: () => sh(`${change}; ${everyKind('late')}`) });
    expect(differences()).toBe('');
  });

  test('names that vanish, trade places or change their kind arrive so', async () => {
    sh(`mkdir -p x y gone/deep folder/deep; touch gone/deep/f folder/deep/f file; ln -s ${root}/outside link`);
    sh(`${rewrite('x/f', 'one')}; ${rewrite('y/f', 'two')}`);
    const kinds = 'rm -r gone folder file link; touch folder; mkdir file link; echo new | tee file/f >link/file';
    await saved({ before: () => sh(`mv x z; mv y x; mv z y; ${kinds}`) });
    expect([differences(), sh('cat outside/*', root)]).toEqual(['', 'private\n']);
  });

  test('a dirty mapped page that is written again right after its file is copied has its later value', async () => {
    sh('echo nil >file');
    const write = mapped(join(data, 'file'));
    await write('one');
    aroundCopy(':', `touch ${root}/copied; until [ -e ${root}/written ]; do sleep 0.02; done`);
    const writeAfterCopy = async () => {
      await expect.poll(() => existsSync(join(root, 'copied'))).toBe(true);
      await write('two');
      sh('touch written', root);
    };
    await Promise.all([saved(), writeAfterCopy()]);
    expect(back('cat file')).toBe('two\n');
  });

  test('folders that trade places only while they are copied keep their own files', async () => {
    sh('mkdir x y; echo one >x/f; echo two >y/f; touch -d @1000.1 x/f; touch -d @1000.2 y/f');
    aroundCopy('mv x z; mv y x; mv z y', 'mv x z; mv y x; mv z y');
    await saved();
    expect([back('cat x/f y/f'), differences()]).toEqual(['one\ntwo\n', '']);
  });

  test.each([
    ['a folder', `mv d moved; ln -s ${root}/outside d`],
    ['a file', `rm d/file; ln -s ${root}/outside/file d/file`],
  ])('a link that a task swaps in for %s is never followed', async (_, swap) => {
    sh('mkdir d; echo own >d/file');
    aroundCopy(swap, `grep -rl private ${root}/disk/.imports >${root}/leaks`);
    const archive = await saved();
    expect([sh('cat leaks outside/*', root), archive.includes('private'), differences()]).toEqual([
      'private\n',
      false,
      '',
    ]);
  });

  test('a file that becomes a pipe or vanishes as it is copied leaves the others copied', async () => {
    sh('touch a b c');
    aroundCopy('rm a b; mkfifo a');
    await saved();
    expect([copiedInPause(), differences()]).toEqual(['a\n', '']);
  });

  test('the same files give the same archive, however they were read or copied', async () => {
    sh(`for n in $(seq 50); do echo $n >file$n; done; truncate -s 1M holes; ${everyKind('kinds')}`);
    const first = await saved();
    const second = await saved({ before: () => sh('cat file*; chmod u+r file2*') });
    expect(second.equals(first)).toBe(true);
  });

  test('room for one copy is enough, with hard links and for a file that is written', async () => {
    sh('head -c 12M /dev/urandom >big; ln big second; ln big third');
    leaveFree(20);
    await saved({ before: () => sh('echo new 1<>big') });
    expect(differences()).toBe('');
  });

  test('a disk that fills before the pause fails the backup, and gets its room back', async () => {
    sh('head -c 12M /dev/urandom >big');
    leaveFree(20);
    await expect(saved({ before: () => sh('head -c 7M /dev/urandom >more') })).rejects.toThrow(/too full|No space/);
    expect(sh('ls -A disk/.imports', root)).toBe('');
  });

  test('a copy whose inodes cannot be counted is refused', async () => {
    const sort = `#!/bin/sh\ncase "$*" in *-u*) echo write failed >&2; exit 2 ;; esac\nexec ${findProgram('sort')} "$@"`;
    writeFileSync(join(root, 'bin/sort'), sort, { mode: 0o755 });
    onTestFinished(() => rmSync(join(root, 'bin/sort')));
    await expect(saved()).rejects.toThrow('write failed');
  });

  test.each(['rm a', 'echo more >>a', 'chmod 600 a', 'touch extra', 'cp -p a c; mv c b; touch -d @1000 .'])(
    'a copy that differs is refused, although its programs have ended well: %s',
    async (damage) => {
      sh('echo one >a; ln a b; touch -d @1000 .');
      const after = () => sh(`cd disk/.imports/*/data/_data; ${damage}`, root);
      await expect(saved({ after })).rejects.toThrow('the copy of "data" differs from the original');
    },
  );
});

for (const type of ['xfs', 'btrfs'])
  describe.skipIf(lacks(`mkfs.${type}`))(`with the reflinks of ${type}`, () => {
    useDisk(type);

    test('a volume that is larger than the free room is saved', async () => {
      sh('head -c 40M /dev/urandom >big');
      leaveFree(30);
      await saved({ before: () => sh('echo new 1<>big') });
      expect(differences()).toBe('');
    });

    test('the copy gives way when the disk fills during the upload', async () => {
      sh('head -c 4M /dev/urandom >big');
      const fill = `mkdir -p ballast; sync -f .
        while [ $(df -B1M --output=avail . | tail -1) -gt 8 ]; do fallocate -l 4M $(mktemp -p ballast); sync -f .; done`;
      let upload = Promise.resolve();
      const onWrite = () =>
        (upload = vi.waitFor(() => void sh(`${fill}; [ -z "$(ls -A .imports)" ]`, join(root, 'disk')), 100_000));
      await expect(saved({ onWrite }).then(nothing)).rejects.toThrow('too full');
      await upload;
    });
  });

describe.skipIf(lacks('mkfs.xfs'))('on xfs, which has room for many attributes', () => {
  useDisk('xfs');

  test('the archive of a file with over 1 MB of them passes its check', async () => {
    sh('echo one >file; echo two >later');
    for (let at = 0; at < 20; at++) sh(setAttribute('file', `user.note${at}`, '0a00'.repeat(30_000)));
    expect((await saved()).length).toBeGreaterThan(1_200_000);
    expect(back('cat file later')).toBe('one\ntwo\n');
  });
});

for (const type of isAll ? ['ext4', 'xfs', 'btrfs'] : ['ext4'])
  describe.skipIf(lacks('pg_ctlcluster', `mkfs.${type}`))(`a busy PostgreSQL on ${type}`, () => {
    useDisk(type, 600);
    const programOf = (name: string) => `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin/${name}`;
    const asOwner = ['--reuid=postgres', '--regid=postgres', '--clear-groups'];
    const client = `-h ${root}/sockets -U postgres`;
    const sql = (query: string) => sh(`${programOf('psql')} ${client} -Atc '${query}'`, root);
    const rows = () => Number(sql('select count(*) from pgbench_history'));

    /** Returns what ends the program. */
    function run(command: string) {
      const child = spawn('setpriv', [...asOwner, ...command.split(' ')], { cwd: root, stdio: 'ignore' });
      const ended = once(child, 'exit');
      const end = async () => void (child.kill('SIGINT'), await ended);
      onTestFinished(end);
      return { pid: child.pid, end };
    }

    async function serve(folder: string) {
      const server = run(`${programOf('postgres')} -D ${folder} -k ${root}/sockets --listen_addresses= --fsync=off`);
      await vi.waitFor(() => sql('select 1'), 100_000);
      return server;
    }

    /** Like the freezer, it returns when the process runs no more. */
    async function stop(pid: number) {
      process.kill(pid, 'SIGSTOP');
      await expect.poll(() => readFileSync(`/proc/${pid}/stat`, 'utf8')).toMatch(/\) [TZ] /);
    }

    test('returns with every row from before the pause, and passes pg_amcheck', async () => {
      sh(`mkdir -p sockets; chmod 755 disk disk/data; chown postgres sockets ${data}`, root);
      sh(`setpriv ${asOwner.join(' ')} ${programOf('initdb')} --no-sync --data-checksums ${data}`, root);
      const server = await serve(data);
      sh(`${programOf('pgbench')} ${client} -iq postgres`, root);
      const writer = run(`${programOf('pgbench')} ${client} -n -c 2 -R 100 -T 3600 postgres`);
      await expect.poll(rows).toBeGreaterThan(0);
      const stopped: number[] = [];
      let acknowledged = 0;
      const before = async () => {
        sql('checkpoint');
        const atCheckpoint = rows();
        await expect.poll(() => (acknowledged = rows())).toBeGreaterThan(atCheckpoint);
        stopped.push(server.pid);
        await stop(server.pid);
        const children = readFileSync(`/proc/${server.pid}/task/${server.pid}/children`, 'utf8');
        stopped.push(...children.trim().split(' ').map(Number));
        for (const pid of stopped) await stop(pid);
      };
      const after = () =>
        stopped
          .splice(0)
          .reverse()
          .map((pid) => process.kill(pid, 'SIGCONT'));
      await saved({ before, after }).finally(after);
      await writer.end();
      await server.end();
      await serve(join(root, 'back'));
      expect(rows()).toBeGreaterThanOrEqual(acknowledged);
      const balance = '(select sum(abalance) from pgbench_accounts) = (select sum(delta) from pgbench_history)';
      expect(sql(`select ${balance}`)).toBe('t\n');
      expect(sh(`${programOf('pg_amcheck')} ${client} --install-missing --heapallindexed postgres`, root)).toBe('');
    });
  });
