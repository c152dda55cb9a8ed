/** Which programs the demo and each test need, so that a missing package costs only its own tests. */
import { findProgram } from '../../src/worker/system/programs.ts';
import { toGlob } from './time-limits.ts';

/** Without one of these, no test host runs a container. */
export const neededForHosts: readonly string[] = [
  ...['containerd', 'containerd-shim-runc-v2', 'ctr', 'runc', 'ip', 'bridge', 'nft', 'conntrack', 'modprobe'],
  ...['docker-registry', 'nginx', 'busybox', 'curl'],
];
export const neededForDemo: readonly string[] = [...neededForHosts, 'haproxy', 'buildah'];

const tutorials = 'e2e/{docs,week,month,sites}';
/** By program, the files below `test` that cannot run without it. Single tests ask `lacks` instead. */
const filesByProgram: Readonly<Record<string, readonly string[]>> = {
  'linux.uml': ['contract/{cgroups-v2,nfs}'],
  crun: ['contract/{isolation,protections}', 'e2e/{everyday-lines,upgrade}'],
  restic: [
    'contract/restic{,-storage}',
    'e2e/{backups,dashboard,database-binds,many-files,removed-host,restore-*,schedules}',
    tutorials,
    'apps/*',
  ],
  buildah: [
    'e2e/{ci,compose,demo,own-images,planned-stops,release-order,releases,stack-history,yesterday}',
    tutorials,
    'apps/*',
  ],
  faketime: ['e2e/wrong-clock'],
  pebble: ['contract/acme', 'e2e/{https,wildcard}', tutorials, 'apps/limited-access'],
  unbound: ['e2e/wildcard'],
  tcpdump: ['e2e/{addresses,data-path,upgrade}', 'apps/changes'],
  'wireguard-go': [
    'contract/host-network-{firewalls,tunnel}',
    'e2e/{addresses,data-path,foreign-vxlan,providers,ssh,surroundings,upgrade}',
    'apps/*',
  ],
};

export interface LeftOut {
  readonly program: string;
  /** Globs. */
  readonly files: readonly string[];
}

/** Lists the test files whose program this machine lacks. */
export function listLeftOut(): readonly LeftOut[] {
  return Object.entries(filesByProgram)
    .filter(([program]) => findProgram(program) === undefined)
    .map(([program, names]) => ({ program, files: names.map((name) => toGlob(`test/${name}`)) }));
}
