/**
 * Reading from OCI registries: mirrors first for Docker Hub, plain HTTP where the user allowed it.
 * Content is checked against its digest by the caller or by containerd; nothing is cached but
 * tokens, which address of a registry answered, and how long it wants to be left alone.
 */
import { BoundedCache } from '../../lib/bounded-cache.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, detailsOf, isKind } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { ImageReference } from '../../model/values/image-reference.ts';
import { type HttpResponse, isPlainHttpError, plainHttpText } from '../outbound/http.ts';
import { Outbound } from '../outbound/outbound.ts';
import { Access, type Ask } from './access.ts';
import { credentialsKey, type RegistryAuth } from './auth.ts';
import { type Endpoint, Endpoints } from './endpoints.ts';
import { acceptHeader, type Descriptor, sha256 } from './manifest.ts';
import { ImageRefusedError, loginError, PullLimitError, pullError, type Refusal, refusalOf } from './refusal.ts';

export interface RegistryOptions {
  readonly clock: Clock;
  readonly log: Log;
  /** Base URLs tried first for docker.io. */
  readonly mirrors: readonly string[];
  /** `host[:port]` or networks of registries that may use plain HTTP or an unknown certificate. */
  readonly insecureRegistries: readonly string[];
  readonly outbound?: Outbound;
  /** The directory that has a folder of certificates for each registry. */
  readonly certsDir?: string;
}

export interface FetchedManifest extends Descriptor {
  readonly body: Buffer;
}

/** What a `Retry-After` asked for. */
interface BackOff {
  readonly until: number;
  readonly error: ClusterError;
}

const manifestBytesMax = 4 * 1024 * 1024;
const backOffsMax = 256;
/**
 * The longest single wait. It is short, so that a task keeps showing the reason and lets others
 * prepare.
 */
const waitMaxMs = 30_000;
const mirrorWarningMs = 60_000;

export class Registry {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #endpoints: Endpoints;
  readonly #access: Access;
  readonly #backOffs = new BoundedCache<string, BackOff>(backOffsMax);
  /** Per mirror: when its failure was last logged. */
  readonly #warnedAt = new Map<string, number>();

  constructor(options: RegistryOptions) {
    const { clock, outbound = new Outbound({ clock }), certsDir = '/etc/docker/certs.d' } = options;
    this.#clock = clock;
    this.#log = options.log;
    this.#endpoints = new Endpoints({ ...options, outbound, certsDir });
    this.#access = new Access(clock, outbound);
  }

  /** Waits a while if the registry sent `Retry-After`. Until that time, requests fail at once. */
  async waitForTurn(reference: ImageReference, auth: RegistryAuth | undefined, signal: AbortSignal): Promise<void> {
    const backOff = this.#backOffs.get(backOffKey(reference.registry, reference, auth));
    const leftMs = (backOff?.until ?? 0) - this.#clock.monotonic();
    // Timers may fire a little early.
    if (backOff !== undefined && leftMs > 0) await sleep(this.#clock, Math.min(leftMs + 10, waitMaxMs), signal);
  }

  /** Resolves a tag or digest to its descriptor. */
  async resolve(reference: ImageReference, auth?: RegistryAuth, signal?: AbortSignal): Promise<Descriptor> {
    const wanted = reference.digest ?? reference.tag ?? 'latest';
    const path = `${reference.repository}/manifests/${wanted}`;
    const ask: Ask = { method: 'HEAD', path, headers: { Accept: acceptHeader }, auth, signal };
    const response = await this.#ask(reference, ask);
    response.discard();
    const digest = response.header('docker-content-digest');
    const size = Number(response.header('content-length'));
    const known = digest !== undefined && /^sha256:[0-9a-f]{64}$/.test(digest) && Number.isSafeInteger(size);
    if (!known) return this.manifest(reference, wanted, auth, signal);
    if (reference.digest !== undefined && digest !== reference.digest) throw mismatch(reference.digest, digest);
    return { mediaType: mediaTypeOf(response), digest, size };
  }

  /**
   * Fetches a manifest or an index by tag or digest. One that is asked for by digest is verified.
   */
  async manifest(
    reference: ImageReference,
    wanted: string,
    auth?: RegistryAuth,
    signal?: AbortSignal,
  ): Promise<FetchedManifest> {
    const path = `${reference.repository}/manifests/${wanted}`;
    const response = await this.#ask(reference, {
      method: 'GET',
      path,
      headers: { Accept: acceptHeader },
      auth,
      signal,
    });
    const body = await response.text(manifestBytesMax);
    const digest = sha256(body);
    if (wanted.startsWith('sha256:') && wanted !== digest) throw mismatch(wanted, digest);
    return { mediaType: mediaTypeOf(response), digest, size: body.length, body };
  }

  /** Yields a blob's bytes from `offset` on, whether or not the registry knows ranges. */
  async *blob(
    reference: ImageReference,
    digest: string,
    offset: number,
    auth?: RegistryAuth,
    signal?: AbortSignal,
  ): AsyncIterable<Buffer> {
    const path = `${reference.repository}/blobs/${digest}`;
    const headers: Record<string, string> = offset > 0 ? { Range: `bytes=${offset}-` } : {};
    const ask: Ask = { method: 'GET', path, headers, auth, signal };
    const response = await this.#ask(reference, ask).catch((error: unknown) => {
      // The registry has granted the manifest that names this blob, so it has the image.
      throw error instanceof ImageRefusedError ? new ClusterError(error.kind, error.message, { cause: error }) : error;
    });
    const start = /^bytes (\d+)-/.exec(response.header('content-range') ?? '')?.[1] ?? offset;
    let skip = offset - (response.status === 206 ? Number(start) : 0);
    if (skip < 0) {
      response.discard();
      throw new ClusterError('unavailable', `${response.url.host} sent ${digest} from byte ${start}, not ${offset}`);
    }
    for await (const part of response.stream()) {
      if (skip >= part.length) {
        skip -= part.length;
      } else {
        yield skip === 0 ? part : part.subarray(skip);
        skip = 0;
      }
    }
  }

  /**
   * Resolves when the registry accepts these credentials. `host`: as in image names. Errors:
   * `unauthenticated`, `unavailable`.
   */
  async login(host: string, auth: RegistryAuth, signal?: AbortSignal): Promise<void> {
    const ask: Ask = { method: 'GET', path: '', headers: {}, auth, signal };
    const [endpoint, answer] = await this.#askRegistry(host, ask, '');
    if ('reason' in answer) throw loginError(endpoint.base, answer);
    answer.discard();
  }

  /** Tries the mirrors, then the registry. If all fail, the error has each one's reason. */
  async #ask(reference: ImageReference, ask: Ask): Promise<HttpResponse> {
    const scope = `repository:${reference.repository}:pull`;
    const failures: string[] = [];
    const causes: unknown[] = [];
    for (const mirror of await this.#endpoints.mirrorsOf(reference.registry)) {
      const { origin } = mirror.base;
      try {
        return await this.#unlessBackingOff(backOffKey(origin, reference, undefined), reference, () =>
          this.#askEndpoint(mirror, { ...ask, auth: undefined }, scope),
        );
      } catch (error) {
        if (!(error instanceof ClusterError) || error.kind === 'cancelled') throw error;
        this.#noteMirror(origin, error);
        causes.push(error);
        if (error.kind !== 'not_found') failures.push(`; mirror ${mirror.base.host}: ${error.message}`);
      }
    }
    try {
      return await this.#unlessBackingOff(backOffKey(reference.registry, reference, ask.auth), reference, async () => {
        const [, answer] = await this.#askRegistry(reference.registry, ask, scope);
        return answer;
      });
    } catch (error) {
      if (!(error instanceof ClusterError) || failures.length === 0) throw error;
      const Failure = error instanceof PullLimitError ? PullLimitError : ClusterError;
      const cause = new AggregateError([error, ...causes]);
      const options = { retryable: error.retryable, details: detailsOf(error), cause };
      throw new Failure(error.kind, error.message + failures.join(''), options);
    }
  }

  async #unlessBackingOff(
    key: string,
    reference: ImageReference,
    ask: () => Promise<HttpResponse | Refusal>,
  ): Promise<HttpResponse> {
    const backOff = this.#backOffs.get(key);
    if (backOff !== undefined && backOff.until > this.#clock.monotonic()) throw backOff.error;
    const answer = await ask();
    if (!('reason' in answer)) return answer;
    const error = pullError(reference, answer);
    if (answer.retryAfterMs > 0)
      this.#backOffs.set(key, { until: this.#clock.monotonic() + answer.retryAfterMs, error });
    throw error;
  }

  /** Tries HTTPS and, where allowed, plain HTTP. The first answer is final, whatever it says. */
  async #askRegistry(registry: string, ask: Ask, scope: string): Promise<[Endpoint, HttpResponse | Refusal]> {
    const failures: string[] = [];
    const causes: unknown[] = [];
    for (const endpoint of await this.#endpoints.of(registry)) {
      try {
        const answer = await this.#askEndpoint(endpoint, ask, scope);
        if (isWrongScheme(answer)) continue;
        this.#endpoints.answered(registry, endpoint);
        return [endpoint, answer];
      } catch (error) {
        if (!isKind(error, 'unavailable')) throw error;
        causes.push(error);
        if (!isPlainHttpError(error)) failures.push(error.message);
        else if (endpoint.trust.isUnverified !== true)
          failures.push(`${error.message}: to allow that, set --insecure-registry ${registry}`);
      }
    }
    const cause = new AggregateError(causes);
    throw new ClusterError('unavailable', failures.join('; ') || `${registry}: ${plainHttpText}`, { cause });
  }

  async #askEndpoint(endpoint: Endpoint, ask: Ask, scope: string): Promise<HttpResponse | Refusal> {
    const answer = await this.#access.ask(endpoint, ask, scope);
    if ('reason' in answer || (answer.status >= 200 && answer.status < 300)) return answer;
    return refusalOf(answer, this.#clock.now(), endpoint.base);
  }

  /**
   * Logs a mirror's failure, as a warning at most once a minute. The failure would otherwise go
   * unnoticed, since Docker Hub answers in the mirror's place.
   */
  #noteMirror(mirror: string, error: ClusterError): void {
    const now = this.#clock.monotonic();
    const isDue = now - (this.#warnedAt.get(mirror) ?? Number.NEGATIVE_INFINITY) >= mirrorWarningMs;
    const level = isDue && error.kind !== 'not_found' ? 'warn' : 'debug';
    if (level === 'warn') this.#warnedAt.set(mirror, now);
    this.#log[level]('a registry mirror failed', { mirror, error: error.message });
  }
}

function backOffKey(server: string, { repository }: ImageReference, auth: RegistryAuth | undefined): string {
  return `${server} ${repository} ${credentialsKey(auth)}`;
}

/** Whether the answer is that of Go's servers or nginx to plain HTTP on a port for HTTPS. */
function isWrongScheme(answer: HttpResponse | Refusal): boolean {
  return 'reason' in answer && answer.status === 400 && answer.url.protocol === 'http:' && /HTTPS/.test(answer.reason);
}

function mediaTypeOf(response: HttpResponse): string {
  return (response.header('content-type') ?? '').split(';')[0]?.trim() ?? '';
}

function mismatch(wanted: string, got: string): ClusterError {
  return new ClusterError('failed_precondition', `digest mismatch: asked for ${wanted}, got ${got}`, {
    retryable: true,
  });
}
