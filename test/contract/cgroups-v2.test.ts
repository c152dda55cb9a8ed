/** How the daemon uses cgroups of version 2, on user-mode Linux. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { lacks } from '../support/ability.ts';
import { runOnUml } from './user-mode-linux.ts';

/** Loads the built code, because compiling the sources takes minutes on that kernel. */
const guest = `
import { execSync } from 'node:child_process';
import { hostFacts } from '${resolve('dist/worker/containerd/host/host.js')}';
import { setFrozen } from '${resolve('dist/worker/containerd/host/cgroups.js')}';
import { startPauseGuard } from '${resolve('dist/worker/containerd/pause-guard.js')}';
import { processesOf, usageOf } from '${resolve('dist/worker/containerd/usage.js')}';
const atFirst = hostFacts('guest');
execSync(\`set -e; cd /sys/fs/cgroup; mkdir -p ours/task/init
  for group in . ours ours/task; do echo +memory +pids >$group/cgroup.subtree_control; done
  echo 32M >ours/task/memory.max; echo \${process.argv[2]} >ours/task/init/cgroup.procs\`);
const seen = { atFirst, later: hostFacts('guest'), usage: usageOf('/ours/task', process.argv[2], 0), top: processesOf('/ours/task') };
console.log('= ' + JSON.stringify(seen));
setInterval(() => {}, 1_000);
await startPauseGuard('/ours').ready;
while (!setFrozen('/ours/task', true));
execSync('grep frozen /sys/fs/cgroup/ours/task/cgroup.events', { stdio: 'inherit' });
process.kill(process.pid, 'SIGKILL');
`;

test.skipIf(lacks('linux.uml'))(
  'swap can be limited, a sub-group is counted, and a pause ends with its daemon',
  async () => {
    const directory = mkdtempSync(join(tmpdir(), 'tsc-cgroups-'));
    writeFileSync(join(directory, 'guest.mjs'), guest);
    const script = `mount -t cgroup2 none /sys/fs/cgroup; sleep 1000 &
TMPDIR=/run '${process.execPath}' --jitless ${directory}/guest.mjs $!
flock /sys/fs/cgroup/ours/cgroup.freeze echo guard has ended; cat /sys/fs/cgroup/ours/task/cgroup.freeze`;
    writeFileSync(join(directory, 'script'), script);
    const output = await runOnUml(findProgram('linux.uml') ?? '', join(directory, 'script'));
    rmSync(directory, { recursive: true });
    const facts = { cgroupV2: true, swapAccounting: true };
    expect(JSON.parse(/^= (.*)$/m.exec(output)?.[1] ?? '{}'), output).toMatchObject({
      atFirst: facts,
      later: facts,
      usage: { processes: 1, memoryLimitBytes: 32 * 1024 * 1024 },
      top: [{ command: 'sleep 1000' }],
    });
    expect(output).toMatch(/frozen 1.*guard has ended\s+0/s);
  },
);
