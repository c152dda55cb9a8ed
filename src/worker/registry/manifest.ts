/** Digests, and the platform of this host. Pure. */
import { createHash } from 'node:crypto';
import type { ImagePlatform } from '../../model/images/manifest.ts';

export * from '../../model/images/manifest.ts';

export function sha256(data: Uint8Array | string): string {
  return `sha256:${createHash('sha256').update(data).digest('hex')}`;
}

/** Returns the platform for Node's name of an architecture, as OCI spells it. */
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
 * Returns, for each layer, the name of the snapshot that it makes with the layers below (OCI image
 * spec, "ChainID").
 */
export function chainIds(diffIds: readonly string[]): readonly string[] {
  const chain: string[] = [];
  for (const diffId of diffIds) {
    const parent = chain.at(-1);
    chain.push(parent === undefined ? diffId : sha256(`${parent} ${diffId}`));
  }
  return chain;
}
