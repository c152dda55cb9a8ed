/** Which releases can share a cluster with this one (`design/versions.md`). Pure. */

/**
 * The release before this one. `packaging/debian/preinst` and `packaging/install.sh` name it too.
 */
export const oldestPeer = '0.10.0';

/** Whether a daemon of this version is older than `oldestPeer`. An unknown version is not. */
export function isTooOld(version: string): boolean {
  return /^\d+\.\d+\.\d/.test(version) && rank(version) < rank(oldestPeer);
}

/**
 * Says why a cluster refuses a node that `isTooOld`, and what to do. It follows the node's name.
 */
export function explainTooOld(version: string): string {
  return `runs tscluster ${version}, and this cluster needs ${oldestPeer} or newer: stop its daemon, and install the release that the managers run`;
}

/** Orders two versions by their numbers. Returns 0 if one is unknown. Commits do not count. */
export function compareReleases(first: string, second: string): number {
  const [a, b] = [first, second].map((version) => /^\d+\.\d+\.(\d+)/.exec(version));
  return a && b ? rank(first) - rank(second) || Number(a[1]) - Number(b[1]) : 0;
}

function rank(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1000 + minor;
}
