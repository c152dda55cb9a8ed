/** Docker's volume plugins: where they announce themselves, and their protocol, JSON over HTTP. */
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest, type RequestOptions } from 'node:https';
import { join, parse } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { isRecord } from '../../lib/record.ts';

/** Earlier ones win. */
const dockerFolders = ['/run/docker/plugins', '/etc/docker/plugins', '/usr/lib/docker/plugins'];
const pluginsMax = 100;
const answerBytesMax = 1024 * 1024;
const errorCharsMax = 500;
const mediaType = 'application/vnd.docker.plugins.v1.2+json';

const limitsMs = {
  'Plugin.Activate': 15_000,
  'VolumeDriver.Get': 15_000,
  'VolumeDriver.Create': 120_000,
  'VolumeDriver.Mount': 120_000,
  'VolumeDriver.Unmount': 15_000,
  'VolumeDriver.Remove': 15_000,
};

type Fields = Readonly<Record<string, unknown>>;

export class Plugins {
  readonly #clock: Clock;
  readonly #roots: readonly string[];

  constructor(clock: Clock, roots: readonly string[] = dockerFolders) {
    this.#clock = clock;
    this.#roots = roots;
  }

  /** Where a plugin may appear: each may have a subfolder of its own. */
  folders(): readonly string[] {
    return this.#roots.flatMap((root) => [
      root,
      ...entriesOf(root)
        .filter((entry) => entry.isDirectory())
        .map(({ name }) => join(root, name)),
    ]);
  }

  /** It calls none of them: a plugin that hangs must not delay the node's session. */
  names(): readonly string[] {
    return [...this.#files().keys()].sort().slice(0, pluginsMax);
  }

  /**
   * Errors: `not_found` for a missing plugin; `unavailable` when it does not answer;
   * `failed_precondition` with its own words when it refuses.
   */
  async call(name: string, method: keyof typeof limitsMs, body: object): Promise<Fields> {
    const file = this.#files().get(name);
    if (file === undefined) {
      throw new ClusterError('not_found', `volume plugin "${name}" not found in ${this.#roots.join(', ')}`);
    }
    const limit = new AbortController();
    const cancel = this.#clock.timer(limitsMs[method], () => limit.abort());
    const answer = await addressIn(file)
      .then((address) => post({ ...address, path: `/${method}`, signal: limit.signal }, body))
      .catch((cause: unknown) => {
        const why = limit.signal.aborted ? `no answer in ${limitsMs[method] / 1000} s` : messageOf(cause);
        throw new ClusterError('unavailable', `volume plugin "${name}": ${method}: ${why}`, { cause });
      })
      .finally(cancel);
    const refusal = answer['Err'];
    if (typeof refusal !== 'string' || refusal === '') return answer;
    throw new ClusterError(
      'failed_precondition',
      `volume plugin "${name}": ${method}: ${refusal.slice(0, errorCharsMax)}`,
    );
  }

  #files(): ReadonlyMap<string, string> {
    const files = new Map<string, string>();
    for (const folder of this.folders()) {
      for (const entry of entriesOf(folder)) {
        const { name, ext } = parse(entry.name);
        // Subfolders with other names belong to the managed plugins of a dockerd on this host.
        const isOwn = this.#roots.includes(folder) || folder.endsWith(`/${name}`);
        if (isOwn && /^\.(sock|spec|json)$/.test(ext) && !files.has(name)) files.set(name, join(folder, entry.name));
      }
    }
    return files;
  }
}

function entriesOf(folder: string) {
  try {
    return readdirSync(folder, { withFileTypes: true }).slice(0, pluginsMax);
  } catch {
    return [];
  }
}

interface SpecFile {
  readonly Addr: string;
  readonly TLSConfig?: { CAFile?: string; CertFile?: string; KeyFile?: string; InsecureSkipVerify?: boolean } | null;
}

async function addressIn(file: string): Promise<RequestOptions> {
  if (file.endsWith('.sock')) return { socketPath: file };
  const text = await readFile(file, 'utf8');
  const { Addr, TLSConfig: tls }: SpecFile = file.endsWith('.json') ? JSON.parse(text) : { Addr: text.trim() };
  if (!URL.canParse(Addr)) throw new Error(`${file} has no address like unix:///PATH or tcp://HOST:PORT`);
  const { protocol, hostname, port, pathname } = new URL(Addr);
  if (protocol === 'unix:') return { socketPath: pathname };
  const server = { host: hostname.replace(/^\[|\]$/g, ''), port };
  if (protocol !== 'https:' && !tls) return server;
  const [ca, cert, key] = await Promise.all(
    [tls?.CAFile, tls?.CertFile, tls?.KeyFile].map(async (path) => (path ? readFile(path) : undefined)),
  );
  return { ...server, protocol: 'https:', ca, cert, key, rejectUnauthorized: tls?.InsecureSkipVerify !== true };
}

/** A failure that the plugin reports, in whatever form, is the field `Err`. */
async function post(options: RequestOptions, body: object): Promise<Fields> {
  const headers = { accept: mediaType, 'content-type': mediaType };
  const send = options.protocol === 'https:' ? httpsRequest : httpRequest;
  const request = send({ ...options, method: 'POST', headers, agent: false }).end(JSON.stringify(body));
  request.on('error', () => {}); // after the head of the answer, its body fails too
  const [response] = (await once(request, 'response')) as [IncomingMessage];
  let text = '';
  for await (const part of response.setEncoding('utf8')) {
    text += part;
    if (text.length > answerBytesMax) throw new Error('the answer is too long');
  }
  const fields = fieldsOf(text);
  return response.statusCode === 200 || fields['Err'] ? fields : { Err: `${response.statusCode} ${text.trim()}` };
}

function fieldsOf(text: string): Fields {
  try {
    const value: unknown = JSON.parse(text);
    return isRecord(value) ? value : {};
  } catch {
    return {};
  }
}
