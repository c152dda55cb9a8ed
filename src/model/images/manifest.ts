/** Manifests and image configs: Docker's and OCI's media types, read into one shape. */
import { ClusterError } from '../../lib/errors.ts';
import { getOwn, isRecord } from '../../lib/record.ts';
import type { Healthcheck } from '../spec.ts';
import { canonicalArchitecture } from '../values/platform.ts';

export interface Descriptor {
  readonly mediaType: string;
  readonly digest: string;
  readonly size: number;
}

export interface ImagePlatform {
  readonly os: string;
  readonly architecture: string;
  readonly variant: string;
}

export interface IndexEntry extends Descriptor {
  /** Undefined when the index does not say. */
  readonly platform: ImagePlatform | undefined;
}

export type Manifest =
  | { readonly kind: 'index'; readonly entries: readonly IndexEntry[] }
  | { readonly kind: 'image'; readonly config: Descriptor; readonly layers: readonly Descriptor[] };

/** The part of an image's config that running and inspecting it need. */
export interface ImageConfig {
  readonly os: string;
  readonly architecture: string;
  readonly variant: string;
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
  readonly env: readonly string[];
  readonly workingDir: string;
  readonly user: string;
  readonly stopSignal: string;
  readonly volumes: readonly string[];
  /** `80/tcp`. */
  readonly exposedPorts: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
  readonly shell: readonly string[];
  readonly healthcheck: Healthcheck | undefined;
  readonly diffIds: readonly string[];
}

const docker = 'application/vnd.docker.distribution.manifest';
const oci = 'application/vnd.oci.image';
export const indexTypes = [`${docker}.list.v2+json`, `${oci}.index.v1+json`] as const;
export const manifestTypes = [`${docker}.v2+json`, `${oci}.manifest.v1+json`] as const;
export const acceptHeader = [...manifestTypes, ...indexTypes].join(', ');

const layersMax = 256;
const entriesMax = 1024;

export function parseManifest(body: Uint8Array, mediaType: string): Manifest {
  const fields = parseObject(body, 'manifest');
  const type = typeof fields['mediaType'] === 'string' ? fields['mediaType'] : mediaType;
  if (indexTypes.includes(type as never) || (fields['manifests'] !== undefined && fields['config'] === undefined)) {
    const entries = list(fields['manifests'], entriesMax).map((entry) => ({
      ...descriptor(entry),
      platform: platform(entry['platform']),
    }));
    return { kind: 'index', entries };
  }
  if (fields['schemaVersion'] === 1) {
    throw new ClusterError('unimplemented', 'image manifests of schema version 1 are not supported');
  }
  const config = fields['config'];
  if (!isRecord(config)) throw invalid('manifest');
  if (Array.isArray(fields['layers'])) checkLayerCount(fields['layers'].length);
  return { kind: 'image', config: descriptor(config), layers: list(fields['layers'], layersMax).map(descriptor) };
}

/** Errors: `failed_precondition`, if an image has too many layers. */
export function checkLayerCount(count: number): void {
  if (count <= layersMax) return;
  throw new ClusterError(
    'failed_precondition',
    `the image has ${count} layers, and at most ${layersMax} are supported: join steps of its Dockerfile, or copy its files into a last stage`,
  );
}

export function parseImageConfig(body: Uint8Array): ImageConfig {
  const fields = parseObject(body, 'image config');
  const config = readField(fields, 'config');
  const readEntries = (name: string): readonly [string, unknown][] => {
    const value = readField(config, name);
    return isRecord(value) ? Object.entries(value) : [];
  };
  const readKeys = (name: string): string[] => readEntries(name).map(([key]) => key);
  const labels = readEntries('Labels').filter((entry): entry is [string, string] => typeof entry[1] === 'string');
  return {
    os: text(readField(fields, 'os')),
    architecture: text(readField(fields, 'architecture')),
    variant: text(readField(fields, 'variant')),
    entrypoint: texts(readField(config, 'Entrypoint')),
    command: texts(readField(config, 'Cmd')),
    env: texts(readField(config, 'Env')),
    workingDir: text(readField(config, 'WorkingDir')),
    user: text(readField(config, 'User')),
    stopSignal: text(readField(config, 'StopSignal')),
    volumes: readKeys('Volumes').sort(),
    exposedPorts: readKeys('ExposedPorts'),
    labels: Object.fromEntries(labels),
    shell: texts(readField(config, 'Shell')),
    healthcheck: readHealthcheck(readField(config, 'Healthcheck')),
    diffIds: texts(readField(readField(fields, 'rootfs'), 'diff_ids')),
  };
}

function readHealthcheck(fields: unknown): Healthcheck | undefined {
  if (!isRecord(fields)) return undefined;
  const readNumber = (name: string): number => {
    const value = readField(fields, name);
    return typeof value === 'number' && Number.isInteger(value) && value > 0 ? value : 0;
  };
  return {
    Test: texts(readField(fields, 'Test')),
    Interval: readNumber('Interval'),
    Timeout: readNumber('Timeout'),
    StartPeriod: readNumber('StartPeriod'),
    StartInterval: readNumber('StartInterval'),
    Retries: readNumber('Retries'),
  };
}

/**
 * Reads the field with exactly this name, or else the last one that differs only in case. Go's
 * decoder takes any case, so images such as those of `guix pack` run under Docker with `env`.
 */
function readField(fields: unknown, name: string): unknown {
  if (!isRecord(fields)) return undefined;
  if (Object.hasOwn(fields, name)) return fields[name];
  return Object.entries(fields).findLast(([key]) => key.toLowerCase() === name.toLowerCase())?.[1];
}

function descriptor(fields: Record<string, unknown>): Descriptor {
  const { mediaType, digest, size } = fields;
  if (typeof digest !== 'string' || !/^sha256:[0-9a-f]{64}$/.test(digest)) throw invalid('manifest');
  if (typeof size !== 'number' || !Number.isSafeInteger(size) || size < 0) throw invalid('manifest');
  return { mediaType: typeof mediaType === 'string' ? mediaType : '', digest, size };
}

function platform(value: unknown): ImagePlatform | undefined {
  if (!isRecord(value)) return undefined;
  return { os: text(value['os']), architecture: text(value['architecture']), variant: text(value['variant']) };
}

function parseObject(body: Uint8Array, what: string): Record<string, unknown> {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(body).toString('utf8'));
  } catch {
    throw invalid(what);
  }
  if (!isRecord(value)) throw invalid(what);
  return value;
}

function list(value: unknown, countMax: number): readonly Record<string, unknown>[] {
  if (!Array.isArray(value) || value.length > countMax || !value.every(isRecord)) throw invalid('manifest');
  return value;
}

function text(value: unknown): string {
  return typeof value === 'string' ? value : '';
}

function texts(value: unknown): readonly string[] {
  return Array.isArray(value) ? value.filter((part): part is string => typeof part === 'string') : [];
}

function invalid(what: string): ClusterError {
  return new ClusterError('failed_precondition', `the registry's ${what} is not valid`);
}

/**
 * Chooses the index's entry for this host, in containerd's order: the host's own variant, older
 * variants, its 32-bit relative, entries without a platform. A newer variant comes last, since the
 * processor may lack its instructions.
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

/** Ranks a platform for this host. Lower is better, and −1 means that it does not run here. */
function rank(candidate: ImagePlatform | undefined, host: ImagePlatform): number {
  if (candidate === undefined) return 100;
  if (candidate.os.toLowerCase() !== host.os) return -1;
  const [own, other] = [normalized(host), normalized(candidate)];
  const at = [own.name, ...(fallbacks[own.name] ?? [])].indexOf(other.name);
  if (at >= 0 || other.architecture !== own.architecture || own.architecture === 'arm') return at;
  return 200 + (other.level || 100);
}

/**
 * Gives all spellings of a platform one name: `arm64`, `aarch64/v8` and `arm64/v8.0` are all
 * `arm64/8`.
 */
function normalized(platform: ImagePlatform): { architecture: string; level: number; name: string } {
  const given = canonicalArchitecture(platform.architecture);
  const architecture = given === 'i386' ? '386' : given;
  const baseline = getOwn({ amd64: 1, arm64: 8, arm: 7 }, architecture) ?? 0;
  const level = platform.variant === '' ? baseline : Number(platform.variant.replace(/^v/i, ''));
  return { architecture, level, name: `${architecture}/${level}` };
}

export function declaredType(body: Uint8Array, manifest: Manifest): string {
  const fields = JSON.parse(new TextDecoder().decode(body)) as { mediaType?: unknown };
  if (typeof fields.mediaType === 'string') return fields.mediaType;
  const oci = 'application/vnd.oci.image';
  return manifest.kind === 'index' ? `${oci}.index.v1+json` : `${oci}.manifest.v1+json`;
}
