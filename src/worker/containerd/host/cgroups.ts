/** The host's cgroups, of version 1 or 2. */
import { existsSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';

/** `ip netns exec` remounts /sys. The host's is still reachable through pid 1. */
const hostRoots = ['/sys/fs/cgroup', '/proc/1/root/sys/fs/cgroup'];
/**
 * The most cgroups that are read for one container. A container that may make cgroups must not keep
 * the daemon busy with them.
 */
const subgroupsMax = 1_000;

export function isCgroupV2(roots = hostRoots): boolean {
  return roots.some((root) => existsSync(`${root}/cgroup.controllers`));
}

/** Whether a cgroup can limit swap. Where it cannot, runtimes refuse such a limit. */
export function canLimitSwap(roots = hostRoots): boolean {
  if (!isCgroupV2(roots)) return roots.some((root) => existsSync(`${root}/memory/memory.memsw.limit_in_bytes`));
  // The root has no limits, so only a group with the memory controller shows whether swap can be
  // limited. Until there is such a group, the kernel's default holds: it accounts for swap if it
  // can swap.
  const group = roots.flatMap((root) => [root, ...subgroups(root)]).find((one) => existsSync(`${one}/memory.max`));
  return existsSync(group === undefined ? '/proc/swaps' : `${group}/memory.swap.max`);
}

/** Whether the kernel killed a process of this cgroup for memory. */
export function outOfMemory(cgroupsPath: string): boolean {
  const events = readCgroup(cgroupsPath, 'memory', 'memory.oom_control', 'memory.events');
  return Number(/^oom_kill (\d+)$/m.exec(events)?.[1] ?? 0) > 0;
}

/**
 * Finds the folder of a cgroup. In version 1 it looks under the controller `devices`: the memory
 * controller may be missing, but no container starts without that of devices.
 */
export function cgroupFolder(cgroupsPath: string, roots = hostRoots): string | undefined {
  return roots.flatMap((root) => [`${root}/devices${cgroupsPath}`, `${root}${cgroupsPath}`]).find(existsSync);
}

/**
 * Lists the processes of a cgroup and of those below it, upper ones first. systemd and Docker in a
 * container move all their processes into sub-groups.
 */
export function processesIn(cgroupsPath: string, roots = hostRoots): readonly number[] {
  const top = cgroupFolder(cgroupsPath, roots);
  const groups = top === undefined ? [] : [top];
  for (const group of groups) groups.push(...subgroups(group).slice(0, subgroupsMax - groups.length));
  const lines = groups.flatMap((group) => (read(`${group}/cgroup.procs`) ?? '').split('\n'));
  // 0 stands for a process of another pid namespace.
  return lines.map(Number).filter(Boolean);
}

/** Reads a cgroup file, named `one` in cgroup v1 and `two` in v2. Empty if it does not exist. */
export function readCgroup(cgroupsPath: string, controller: string, one: string, two = one): string {
  for (const root of hostRoots) {
    const text = read(`${root}/${controller}${cgroupsPath}/${one}`) ?? read(`${root}${cgroupsPath}/${two}`);
    if (text !== undefined) return text;
  }
  return '';
}

/** The file that freezes a cgroup, and the values that it takes. */
interface Freezer {
  readonly folder: string;
  readonly file: string;
  readonly frozen: string;
  readonly thawed: string;
}

/** Finds the freezer of a cgroup. Undefined: the cgroup is gone, or the kernel has no freezer. */
export function findFreezer(cgroupsPath: string, roots = hostRoots): Freezer | undefined {
  return roots
    .flatMap((root) => [
      { folder: `${root}/freezer${cgroupsPath}`, file: 'freezer.state', frozen: 'FROZEN', thawed: 'THAWED' },
      { folder: `${root}${cgroupsPath}`, file: 'cgroup.freeze', frozen: '1', thawed: '0' },
    ])
    .find(({ folder, file }) => existsSync(`${folder}/${file}`));
}

/** Asks the kernel to freeze or thaw a cgroup. Returns whether all its processes are frozen now. */
export function setFrozen(cgroupsPath: string, isFrozen: boolean): boolean {
  const freezer = findFreezer(cgroupsPath);
  if (freezer === undefined) return false;
  writeFileSync(`${freezer.folder}/${freezer.file}`, isFrozen ? freezer.frozen : freezer.thawed);
  return /^(FROZEN|frozen 1)$/m.test(readCgroup(cgroupsPath, 'freezer', 'freezer.state', 'cgroup.events'));
}

/** Removes the containers' parent cgroup, which runc creates but never removes. */
export function removeEmptyCgroup(parent: string): void {
  for (const directory of hostRoots.flatMap((root) => [root, ...subgroups(root)])) {
    try {
      rmdirSync(`${directory}${parent}`);
    } catch {
      // Not there, or still in use.
    }
  }
}

function subgroups(group: string): readonly string[] {
  try {
    const entries = readdirSync(group, { withFileTypes: true });
    return entries.filter((entry) => entry.isDirectory()).map(({ name }) => `${group}/${name}`);
  } catch {
    return [];
  }
}

/**
 * Reads a file. Returns undefined if the file belongs to the other version of cgroups, or is gone.
 */
function read(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}
