/** Volumes on the kernel's NFS client and server. Both run on user-mode Linux. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { lacks } from '../support/ability.ts';
import { runOnUml } from './user-mode-linux.ts';

const script = `set -e
ip link set lo up
echo '127.0.0.1 localhost' > /run/hosts; mount --bind /run/hosts /etc/hosts
mkdir /run/export; mount -t tmpfs export /run/export
mount -t tmpfs state /var/lib/nfs; mkdir /var/lib/nfs/v4recovery; touch /var/lib/nfs/etab /var/lib/nfs/rmtab
/run/modprobe nfsd; mount -t nfsd nfsd /proc/fs/nfsd
exportfs -i -o rw,fsid=0,no_root_squash,no_subtree_check,insecure 127.0.0.1:/run/export
rpc.mountd -N 3; rpc.nfsd -N 3 --grace-time 10 1
echo Y > /proc/fs/nfsd/v4_end_grace
TMPDIR=/run '${process.execPath}' --jitless '${resolve('test/contract/nfs-guest.mjs')}' '${resolve('dist')}'
`;

test.skipIf(lacks('linux.uml', 'rpc.nfsd'))('NFS is mounted once, and a server that hangs stops nothing', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-nfs-'));
  writeFileSync(join(directory, 'script'), script);
  const output = await runOnUml(findProgram('linux.uml') ?? '', join(directory, 'script'));
  rmSync(directory, { recursive: true });
  const seen = Object.fromEntries(
    [...output.matchAll(/^= (.*?): (.*?)\s*$/gm)].map(([, what, value]) => [what, value]),
  );
  expect(seen, output).toEqual({
    'no version': expect.stringContaining('needs nfsvers=4'),
    'no export': expect.stringContaining('does the server export this path?'),
    'mounts for two tasks': '1',
    'on the server': 'from the image',
    'after volume rm': 'seed',
    meanwhile: 'from the image',
    listed: 'plain,share',
    stuck: 'killed, no answer in 30 s',
    'mounts at the end': '0',
  });
});
