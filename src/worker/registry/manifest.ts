/** What a node makes of a manifest: digests, and the choice of a platform. Pure. */
import { createHash } from 'node:crypto';
import { ClusterError } from '../../lib/errors.ts';
import type { ImagePlatform, IndexEntry } from '../../model/manifest.ts';
import { canonicalArchitecture } from '../../model/values/platform.ts';

export * from '../../model/manifest.ts';

export function sha256(data: Uint8Array | string): string {
  return `sha256:${createHash('sha256').update(data).digest('hex')}`;
}

/** Node's architecture name as OCI spells it. */
export function hostPlatform(arch: string): ImagePlatform {
  const names: Record<string, readonly [string, string]> = {
    x64: ['amd64', ''],
    arm64: ['arm64', 'v8'],
    arm: ['arm', 'v7'],
    ia32: ['386', ''],
    ppc64: ['ppc64le', ''],
    s390x: ['s390x', ''],
    riscv64: ['riscv64', ''],
  };
  const [architecture, variant] = names[arch] ?? [arch, ''];
  return { os: 'linux', architecture, variant };
}

/**
 * The entry for this host, in containerd's order: its own variant, older ones, its 32-bit relative,
 * entries without a platform. A newer variant comes last, since the processor may lack its
 * instructions.
 */
export function choosePlatform(entries: readonly IndexEntry[], host: ImagePlatform): IndexEntry {
  const ranked = entries
    .map((entry) => ({ entry, rank: rank(entry.platform, host) }))
    .filter((candidate) => candidate.rank >= 0)
    .sort((a, b) => a.rank - b.rank);
  const best = ranked[0];
  if (best !== undefined) return best.entry;
  const name = `${host.os}/${host.architecture}${host.variant === '' ? '' : `/${host.variant}`}`;
  throw new ClusterError('failed_precondition', `no matching manifest for ${name} in the manifest list entries`);
}

const arm32 = ['arm/8', 'arm/7', 'arm/6', 'arm/5'];
/** What a host runs besides its own platform, best first. */
const fallbacks: Readonly<Record<string, readonly string[]>> = {
  'amd64/1': ['386/0'],
  'arm64/8': arm32,
  'arm/7': arm32.slice(2),
};

/** Lower is better, −1 = does not run here. */
function rank(candidate: ImagePlatform | undefined, host: ImagePlatform): number {
  if (candidate === undefined) return 100;
  if (candidate.os.toLowerCase() !== host.os) return -1;
  const [own, other] = [normalized(host), normalized(candidate)];
  const at = [own.name, ...(fallbacks[own.name] ?? [])].indexOf(other.name);
  if (at >= 0 || other.architecture !== own.architecture || own.architecture === 'arm') return at;
  return 200 + (other.level || 100);
}

/** `arm64`, `aarch64/v8` and `arm64/v8.0` are all `arm64/8`. */
function normalized(platform: ImagePlatform): { architecture: string; level: number; name: string } {
  const given = canonicalArchitecture(platform.architecture);
  const architecture = given === 'i386' ? '386' : given;
  const baseline = { amd64: 1, arm64: 8, arm: 7 }[architecture] ?? 0;
  const level = platform.variant === '' ? baseline : Number(platform.variant.replace(/^v/i, ''));
  return { architecture, level, name: `${architecture}/${level}` };
}

/** The name of the snapshot that the first n layers make (OCI image spec, "ChainID"). */
export function chainIds(diffIds: readonly string[]): readonly string[] {
  const chain: string[] = [];
  for (const diffId of diffIds) {
    const parent = chain.at(-1);
    chain.push(parent === undefined ? diffId : sha256(`${parent} ${diffId}`));
  }
  return chain;
}
