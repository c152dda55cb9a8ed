/** Named network namespaces, as `ip netns` keeps them. */
import { existsSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { run } from '../../system/run.ts';

const directory = '/run/netns';

export function netnsPath(name: string): string {
  return join(directory, name);
}

/**
 * Lists the namespaces whose names begin with `prefix`, in order. `broken` ones are plain files,
 * which a kill inside `ip netns add` leaves.
 */
export async function listNetns(
  prefix: string,
): Promise<{ readonly names: readonly string[]; readonly broken: readonly string[] }> {
  const all = await readdir(directory).catch((): string[] => []);
  const ours = all.filter((name) => name.startsWith(prefix)).toSorted();
  const states = await Promise.all(ours.map(async (name) => ({ name, real: await isNetns(name) })));
  const those = (real: boolean) => states.filter((state) => state.real === real).map(({ name }) => name);
  return { names: those(true), broken: those(false) };
}

/** Whether the namespace exists and is complete. */
export async function isNetns(name: string): Promise<boolean> {
  const [own, around] = await Promise.all(
    [netnsPath(name), directory].map((path) => stat(path).catch(() => undefined)),
  );
  return own !== undefined && own.dev !== around?.dev;
}

/**
 * Whether the namespace can be created. Removes the stale file of an interrupted `ip netns add`.
 */
export async function isVacant(name: string): Promise<boolean> {
  if (!existsSync(netnsPath(name))) return true; // /run is in memory, so this waits for no disk
  if (await isNetns(name)) return false;
  await rm(netnsPath(name), { force: true });
  return true;
}

/** Creates the namespace if it is missing. Returns whether it did. */
export async function addNetns(name: string): Promise<boolean> {
  if (!(await isVacant(name))) return false;
  await run('ip', ['netns', 'add', name]);
  return true;
}

/**
 * Makes sure that a container that may be running has a named namespace. If another program deleted
 * the name, the container's main process `pid` still has the namespace, which then gets its name
 * back. Otherwise this acts as `addNetns`.
 */
export async function nameNetns(name: string, pid: number | undefined): Promise<void> {
  const paths = [netnsPath(name), `/proc/${pid}/ns/net`, '/proc/self/ns/net'];
  const [named, its, ours] = await Promise.all(paths.map((path) => stat(path).catch(() => undefined)));
  // A privileged container can enter the host's namespace, which must never be wired as a task's.
  if (its === undefined || its.ino === ours?.ino) return void (await addNetns(name));
  if (named?.ino === its.ino) return;
  await removeNetns([name]);
  await run('ip', ['netns', 'attach', name, String(pid)]);
}

/** Creates the missing namespaces in one batch. A failure may leave some created. */
export async function addAllNetns(names: readonly string[]): Promise<void> {
  const vacant = (await Promise.all(names.map(async (name) => ((await isVacant(name)) ? [name] : [])))).flat();
  if (vacant.length > 0)
    await run('ip', ['-batch', '-'], { input: vacant.map((name) => `netns add ${name}\n`).join('') });
}

/**
 * Removes namespaces. Missing ones are no error. Processes in a namespace keep it alive without its
 * name.
 */
export async function removeNetns(names: readonly string[]): Promise<void> {
  const present = await Promise.all(names.map(async (name) => ((await isNetns(name)) ? [name] : [])));
  const lines = present.flat().map((name) => `netns delete ${name}`);
  if (lines.length > 0) await run('ip', ['-force', '-batch', '-'], { input: `${lines.join('\n')}\n` }).catch(() => {});
  for (const name of names) await rm(netnsPath(name), { force: true });
}
