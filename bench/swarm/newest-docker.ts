/** The peer: the Docker Engine of Debian's testing, unpacked into a root of its own in `.cache`. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { installedPath } from '../../src/lib/installation.ts';

const root = installedPath('.cache/docker-engine');

/** apt gets lists of its own, so the machine's packages stay as they are. */
const fetch = `
rm -rf "$1.new"; mkdir -p "$1.new/partial"; cd "$1.new"
echo 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian testing main' >../docker-engine.list
apt() { apt-get -qq -o Dir::Etc::sourcelist="$PWD/../docker-engine.list" -o Dir::Etc::sourceparts=- \\
  -o Dir::State::lists="$PWD" -o Dir::Cache="$PWD" "$@"; }
apt update
apt download docker.io/testing docker-cli/testing
for package in *.deb; do dpkg-deb --extract "$package" root; done
root/usr/sbin/dockerd --version
mv root "$1"; rm -r "$1.new" "$1.list"`;

/**
 * Puts its programs first on the `PATH`. containerd and runc stay the machine's, as for tscluster.
 * Returns why it could not be had, if so.
 */
export function useNewestDocker(): string | undefined {
  try {
    if (!existsSync(root)) execFileSync('sh', ['-es', root], { input: fetch, stdio: 'pipe' });
  } catch (error) {
    return (error as Error).message;
  }
  process.env['PATH'] = [join(root, 'usr/sbin'), join(root, 'usr/bin'), process.env['PATH']].join(delimiter);
  return undefined;
}
