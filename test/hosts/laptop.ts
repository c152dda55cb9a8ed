/** The user's machine. Its key opens the guests' account `debian`, and not root's. */
import { appendFileSync, mkdtempSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { writeFiles } from '../../scripts/package/tree.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { execute, projectDir, type Result } from '../e2e/hosts.ts';
import { rootDirOf, runDir, suites } from './files.ts';
import { lab, registry } from './lab.ts';

const hangMs = 3_000_000;

/** Runs `tscluster ARGS` in a new folder that has these files and `release`. */
export async function onLaptop(args: string, files: Readonly<Record<string, string>> = {}): Promise<Result> {
  const dir = mkdtempSync(join(lab.dir, 'laptop-'));
  const names = lab.hosts.map(({ index, address }) => `Host host${index}\nHostName ${address}\n`);
  const keys = Object.values(suites).map((suite) => `IdentityFile ${rootDirOf(suite)}/laptop-key\n`);
  writeFiles(dir, {
    ...files,
    'bin/ssh': `#!/bin/sh\nexec ${findProgram('ssh')} -F ${dir}/ssh_config "$@"`,
    ssh_config: `BatchMode yes\nIdentitiesOnly yes\n${keys.join('')}ServerAliveCountMax 40
      StrictHostKeyChecking accept-new\nUserKnownHostsFile ${dir}/known_hosts\n${names.join('')}`,
    'storage.conf': `[storage]\ndriver = "vfs"\ngraphroot = "${dir}/storage"\nrunroot = "${dir}/run"\n`,
    'registries.conf': `[[registry]]\nprefix = "docker.io"\nlocation = "${new URL(registry).host}"\ninsecure = true\n`,
  });
  symlinkSync(runDir, join(dir, 'release'));
  const env = {
    PATH: `${dir}/bin:${process.env['PATH']}`,
    HOME: dir,
    CONTAINERS_STORAGE_CONF: join(dir, 'storage.conf'),
    CONTAINERS_REGISTRIES_CONF: join(dir, 'registries.conf'),
    BUILDAH_ISOLATION: 'chroot',
  };
  const log = join(runDir, 'laptop.log');
  appendFileSync(log, `$ tscluster ${args}\n`);
  const script = `cd; "${process.execPath}" "${projectDir}/bin/tscluster" ${args} 2>&1 | tee -a "${log}"`;
  return execute('bash', ['-o', 'pipefail', '-c', script], { env, timeoutMs: hangMs });
}
