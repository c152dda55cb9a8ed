/**
 * containerd 2, which Ubuntu installs, from the package of Debian 14. `scripts/setup peer containerd2`
 * unpacks it. Its programs run on the machine's C library, with the machine's runc.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { debian13Root, hasDebian13 } from './debian13.ts';

const suite = 'forky';
/** Outside the clone, so that a machine fetches it once. */
const cache = '/var/cache/tscluster-test-containerd2';
const folder = join(cache, suite);
const fetchLimitMs = 600_000;

export function hasContainerd2(): boolean {
  return existsSync(folder);
}

/** A `PATH` on which containerd 2, its shim and its `ctr` come first. */
export function containerd2Path(): string {
  return [folder, process.env['PATH']].join(delimiter);
}

/**
 * Argument: the root of Debian 13, which has the mirror's address and Debian's keys on any system.
 * apt gets lists of its own, and runs none of the machine's hooks.
 */
const fetchScript = `
mirror=$(awk '$1 == "deb" { print $2; exit }' "$1/etc/apt/sources.list")
echo "deb [signed-by=$1/usr/share/keyrings/debian-archive-keyring.gpg] $mirror ${suite} main" >sources.list
mkdir -p lists/partial bin
cat >apt.conf <<END
Dir::Etc::SourceList "$PWD/sources.list";
Dir::Etc::SourceParts "-";
Dir::State::Lists "$PWD/lists";
Dir::State::Status "/dev/null";
Dir::Cache "$PWD";
APT::Sandbox::User "root";
#clear APT::Update;
END
apt-get -c apt.conf -q --error-on=any update
apt-get -c apt.conf -q download containerd
dpkg-deb --extract containerd_*.deb package
for name in containerd containerd-shim-runc-v2 ctr; do mv "package/usr/bin/$name" bin; done
bin/containerd --version
`;

/** Does nothing if it is there. Returns why it could not be had, if so. */
export function installContainerd2(say: (text: string) => void): string | undefined {
  if (hasContainerd2()) return undefined;
  if (!hasDebian13()) return 'it is fetched with the keys of Debian 13, which "scripts/setup peer" builds';
  say(`fetching containerd 2 into ${folder}`);
  mkdirSync(cache, { recursive: true });
  const draft = mkdtempSync(`${folder}-`);
  try {
    const { status, stderr, error } = spawnSync('sh', ['-ec', fetchScript, 'sh', debian13Root], {
      cwd: draft,
      encoding: 'utf8',
      timeout: fetchLimitMs,
    });
    if (status !== 0) return error?.message ?? stderr.slice(-500);
    if (!hasContainerd2()) renameSync(join(draft, 'bin'), folder); // or another set-up was quicker
    return undefined;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}
