/** Docker's volume plugins: where they announce themselves, and their protocol, JSON over HTTP. */
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { join, parse } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import { decodeText } from '../../lib/decode.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { isRecord } from '../../lib/record.ts';
import { readUserFile } from '../../lib/user-file.ts';
import { hostOf, portOf } from '../../model/networks/proxy.ts';
import { Outbound, type Server } from '../outbound/outbound.ts';

/**
 * The folders in which Docker's plugins announce themselves. A plugin in an earlier folder wins.
 */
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

interface Call {
  readonly path: string;
  readonly body: object;
  readonly signal: AbortSignal;
}

export class Plugins {
  readonly #outbound: Outbound;
  readonly #clock: Clock;
  readonly #roots: readonly string[];

  constructor(clock: Clock, roots: readonly string[] = dockerFolders) {
    this.#outbound = new Outbound({ clock });
    this.#clock = clock;
    this.#roots = roots;
  }

  /**
   * Lists the folders in which a plugin may appear. Each plugin may have a subfolder of its own.
   */
  folders(): readonly string[] {
    return this.#roots.flatMap((root) => [
      root,
      ...entriesOf(root)
        .filter((entry) => entry.isDirectory())
        .map(({ name }) => join(root, name)),
    ]);
  }

  /**
   * Lists the names of the plugins. It calls none of them, because a plugin that hangs must not
   * delay the node's session.
   */
  names(): readonly string[] {
    return [...this.#files().keys()].sort().slice(0, pluginsMax);
  }

  /**
   * Calls a method of a plugin.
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
      .then((address) => post(this.#outbound, address, { path: `/${method}`, body, signal: limit.signal }))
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

/** Returns the path of a plugin's unix socket, or its server. */
async function addressIn(file: string): Promise<string | Server> {
  if (file.endsWith('.sock')) return file;
  const text = decodeText(await readUserFile(file, 'a file of settings'), file);
  const { Addr, TLSConfig: tls }: SpecFile = file.endsWith('.json') ? JSON.parse(text) : { Addr: text.trim() };
  if (!URL.canParse(Addr)) throw new Error(`${file} has no address like unix:///PATH or tcp://HOST:PORT`);
  const url = new URL(Addr);
  if (url.protocol === 'unix:') return url.pathname;
  if (url.protocol !== 'https:' && !tls) return { host: hostOf(url), port: portOf(url) };
  const files = { caFile: tls?.CAFile, certFile: tls?.CertFile, keyFile: tls?.KeyFile };
  const isUnverified = tls?.InsecureSkipVerify === true;
  return { host: hostOf(url), port: Number(url.port || 443), tls: { ...files, isUnverified } };
}

/**
 * Posts a request to a plugin, and returns the answer's fields. A failure that the plugin reports,
 * in whatever form, becomes the field `Err`.
 */
async function post(outbound: Outbound, to: string | Server, { path, body, signal }: Call): Promise<Fields> {
  const headers = { accept: mediaType, 'content-type': mediaType };
  const isLocal = typeof to === 'string';
  const socket = await (isLocal ? outbound.connectLocal(to, signal) : outbound.connect(to, signal));
  const where = {
    ...(isLocal ? {} : { host: to.host, port: to.port }),
    defaultPort: 80,
    createConnection: () => socket,
  };
  const request = httpRequest({ ...where, method: 'POST', path, headers, signal }).end(JSON.stringify(body));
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
