/** Prepares a fresh Debian or Ubuntu for `Root`. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { projectDir } from '../../test/e2e/hosts.ts';
import { env, masked } from '../../test/e2e/systemd-root.ts';

export const aptInstall = 'apt-get install -qqy --no-install-recommends';

/**
 * Unpacks a root, adds systemd, and downloads `packages` without installing them. Only this step
 * needs the internet. Returns the folder, which later runs use again.
 */
export function prepareRoot(tarball: string, packages: string): string {
  const folder = join(projectDir, '.cache/roots', basename(tarball));
  if (existsSync(folder)) return folder;
  const draft = `${folder}.new`;
  rmSync(draft, { recursive: true, force: true });
  mkdirSync(draft, { recursive: true });
  execFileSync('tar', ['-xf', tarball, '-C', draft]);
  writeFileSync(join(draft, 'etc/resolv.conf'), readFileSync('/etc/resolv.conf'));
  const script = `apt-get -qq update; ${aptInstall} systemd systemd-sysv; systemctl -q mask ${masked}
    apt-get clean; ${aptInstall} --download-only ${packages}`;
  execFileSync('unshare', ['--pid', '--fork', '--mount-proc', `--root=${draft}`, 'sh', '-ec', script], {
    env,
    stdio: 'pipe',
  });
  renameSync(draft, folder);
  return folder;
}
