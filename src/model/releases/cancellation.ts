/**
 * Records that a release with a migration was rolled back. A rollback leaves the migration's spec
 * as it is, because running the earlier spec would undo nothing. A migration that has not succeeded
 * gets a record of the code that its dependants may run without it. Pure.
 */
import { isPacked } from '../services/packed-files.ts';
import type { Cancellation, KeptCode, Service } from '../services/service.ts';
import type { ContainerSpec, ServiceSpec } from '../spec.ts';

/** Returns a number that rises whenever the migration is asked to run again. */
export function getRunNumber({ jobStatus, specVersion }: Service): number {
  return jobStatus?.iteration ?? specVersion;
}

/**
 * Returns the record that the migration was cancelled, unless the migration was asked to run again
 * since.
 */
export function findCancellation(job: Service): Cancellation | undefined {
  return job.takenBack?.Run === getRunNumber(job) ? job.takenBack : undefined;
}

/**
 * Describes the code that a dependant has returned to (`kept`), and how the release that it has
 * left (`left`) differed.
 */
export function describeKeptCode(left: ServiceSpec, kept: ServiceSpec): KeptCode {
  const [undone, container] = [left.TaskTemplate.ContainerSpec, kept.TaskTemplate.ContainerSpec];
  const common = { Service: kept.Name, Image: container.Image };
  if (undone.Image !== container.Image) return { ...common, HadOtherImage: true, Settings: {} };
  const [before, after] = [readSettings(undone), readSettings(container)];
  const changed = [...before.keys(), ...after.keys()].filter((key) => before.get(key) !== after.get(key));
  return { ...common, Settings: Object.fromEntries(changed.map((key) => [key, after.get(key) ?? ''])) };
}

/**
 * Whether a dependant with this container runs other code than the release that was rolled back.
 * Images tell releases apart. Only a release without a new image is recognized by the settings that
 * it has changed.
 */
export function staysOffRelease({ Kept }: Cancellation, name: string, container: ContainerSpec): boolean {
  const alike = Kept.filter(({ Image }) => Image === container.Image);
  if (Kept.some(({ HadOtherImage }) => HadOtherImage)) return alike.length > 0;
  const settings = readSettings(container);
  return alike.some(
    ({ Service, Settings }) =>
      Service === name && Object.entries(Settings).every(([key, value]) => (settings.get(key) ?? '') === value),
  );
}

/** Whether the release had changed this dependant. */
export function hasChanged({ HadOtherImage, Settings }: KeptCode): boolean {
  return HadOtherImage === true || Object.keys(Settings).length > 0;
}

/**
 * Whether two containers of a migration would do the same work. A migration's SQL may be in a
 * config, a mount or an upload.
 */
export function sameProgram(one: ContainerSpec, other: ContainerSpec): boolean {
  return one.Image === other.Image && formatProgram(one) === formatProgram(other);
}

/**
 * Formats the settings that decide what a migration does. Uploads, which are stored as secrets,
 * count. The other secrets and the variables do not, since they only say where the migration works.
 */
function formatProgram({ Env: _, Secrets = [], ...container }: ContainerSpec): string {
  const uploads = Secrets.filter(({ File }) => isPacked(File));
  return JSON.stringify([...readSettings({ ...container, Secrets: uploads })].map(String).sort());
}

/** Reads the settings that can choose the code that an image runs. */
function readSettings(container: ContainerSpec): ReadonlyMap<string, string> {
  const { Env = [], Secrets = [], Configs = [], Mounts = [], Dir = '' } = container;
  return new Map([
    ['command', formatCommand(container)],
    ['folder', Dir],
    ...Env.map((line) => [`variable ${line.split('=')[0]}`, line] as const),
    ...Secrets.map(({ SecretName, SecretID }) => [`secret ${SecretName}`, `id ${SecretID}`] as const),
    ...Configs.map(({ ConfigName, ConfigID }) => [`config ${ConfigName}`, `id ${ConfigID}`] as const),
    ...Mounts.map(({ Target, Source = '' }) => [`mount ${Target}`, Source] as const),
  ]);
}

function formatCommand({ Command, Args }: ContainerSpec): string {
  return JSON.stringify([Command ?? [], Args ?? []]);
}
