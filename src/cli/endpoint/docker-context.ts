/**
 * Contexts of Docker's client: the address of an API and the files for TLS. `access create` writes
 * one as an archive for `docker context import`. `--context` reads that, or an imported one.
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Readable } from 'node:stream';
import { splitAddresses } from '../../client/address.ts';
import { defaultHost, type Endpoint, type TlsFiles } from '../../client/index.ts';
import { decodeText } from '../../lib/decode.ts';
import { ClusterError, invalid, messageOf } from '../../lib/errors.ts';
import { readTar } from '../../lib/tar.ts';
import { codeOf, type FileKind, readUserFile, readUserStream } from '../../lib/user-file.ts';
import type { World } from '../context.ts';

/** Returns the folder in which Docker's client keeps its configuration. */
export function dockerFolder(env: World['env']): string {
  return env['DOCKER_CONFIG'] ?? join(env['HOME'] ?? '/root', '.docker');
}

/**
 * The key in a context's `Metadata` that lists all managers. Docker's client stores the list, but
 * does not use it.
 */
const hostsKey = 'tscluster.hosts';

export interface ChosenEndpoint extends Endpoint {
  /** The absolute path of the file that has the key of `tls`. */
  readonly accessFile?: string;
}

type Place = Pick<World, 'env' | 'cwd'>;

/** Reads the context that Docker's client would use, or else returns the local socket. */
export async function currentContext(place: Place): Promise<ChosenEndpoint> {
  const { env } = place;
  // DOCKER_HOST turns contexts off. A user who has set it does not expect a command to use a
  // context.
  const name = env['DOCKER_HOST'] ? '' : env['DOCKER_CONTEXT'] || (await savedName(env));
  const endpoint = await readContext(place, name || 'default');
  // Docker Desktop and its like make their own engine the current context.
  return endpoint.host.endsWith('/docker.sock') ? { host: defaultHost } : endpoint;
}

/** Reads the name that `docker context use` has saved. */
async function savedName(env: World['env']): Promise<string> {
  const path = join(dockerFolder(env), 'config.json');
  const text = existsSync(path) ? await readText(path, 'a file of settings') : '';
  try {
    return String(JSON.parse(text.trim() || '{}').currentContext ?? '');
  } catch {
    // The parser's message would quote the file, which holds passwords.
    throw invalid(`cannot read the current context: ${path} is not a JSON object. Repair it, or use --host`);
  }
}

/**
 * Reads a context. `name` is the name of an imported context, or the path of an archive.
 * Errors: `not_found`; `invalid` also when a TCP context has no certificate, so that nothing is
 * ever sent in the clear by mistake.
 */
export async function readContext({ env, cwd }: Place, name: string): Promise<ChosenEndpoint> {
  if (name === 'default') return { host: defaultHost };
  const folder = join(dockerFolder(env), 'contexts');
  const id = createHash('sha256').update(name).digest('hex');
  const path = join(folder, 'meta', id, 'meta.json');
  if (/\/|\.tar$/.test(name) && !existsSync(path)) return readArchive(resolve(cwd, name), name);
  const meta = await readText(path, 'a file of settings').catch((cause) => {
    if (codeOf(cause) !== 'ENOENT') throw cause;
    const advice = `give the path of FILE, or import it with "docker context import ${name} FILE", FILE being from "tscluster access create"`;
    throw new ClusterError('not_found', `there is no context "${name}" in ${folder}: ${advice}`, { cause });
  });
  try {
    const host = hostOf(meta);
    if (!host.startsWith('tcp:')) return { host };
    return { host, ...(await readTls(join(folder, 'tls', id, 'docker'))) };
  } catch (cause) {
    throw new ClusterError('invalid', `cannot use the context "${name}": ${messageOf(cause)}`, { cause });
  }
}

async function readArchive(path: string, name: string): Promise<ChosenEndpoint> {
  const kind = 'a file of certificates or keys';
  const archive = await readUserFile(path, kind, name);
  const files = new Map<string, Buffer>();
  const text = (file: string) => {
    if (!files.has(file)) throw invalid(`${file} is missing`);
    return String(files.get(file));
  };
  const pem = (file: string) => text(`tls/docker/${file}.pem`);
  try {
    for await (const { entry, content } of readTar(Readable.from([archive])))
      files.set(entry.name, await readUserStream(content, kind, name));
    return {
      host: hostOf(text('meta.json')),
      tls: { ca: pem('ca'), cert: pem('cert'), key: pem('key') },
      accessFile: path,
    };
  } catch (cause) {
    const message = `cannot use ${name}: it is damaged, or not from "tscluster access create". Copy that file again`;
    throw new ClusterError('invalid', message, { cause });
  }
}

function hostOf(meta: string): string {
  const { Endpoints, Metadata } = JSON.parse(meta);
  const host = String(Endpoints.docker.Host);
  const all = splitAddresses(String(Metadata?.[hostsKey]));
  // If `docker context update` has set a host that is not on the list, the list may be that of
  // another cluster.
  return all.includes(host) ? [host, ...all.filter((other) => other !== host)].join(',') : host;
}

/**
 * Builds the endpoint for `host` when no context is used. As in Docker's client, DOCKER_TLS_VERIFY
 * turns TLS on, and DOCKER_CERT_PATH is the folder of the TLS files.
 */
export async function endpointOf(env: World['env'], host: string): Promise<ChosenEndpoint> {
  if (!env['DOCKER_TLS_VERIFY']) return { host };
  return { host, ...(await readTls(env['DOCKER_CERT_PATH'] || dockerFolder(env))) };
}

async function readTls(folder: string): Promise<Pick<ChosenEndpoint, 'tls' | 'accessFile'>> {
  const pem = (name: string) => readText(join(folder, `${name}.pem`), 'a file of certificates or keys');
  const [ca, cert, key] = await Promise.all([pem('ca'), pem('cert'), pem('key')]);
  return { tls: { ca, cert, key }, accessFile: resolve(folder, 'key.pem') };
}

async function readText(path: string, kind: FileKind): Promise<string> {
  return decodeText(await readUserFile(path, kind), path);
}

/**
 * Builds the archive of a context. `hosts` has commas between the addresses. Docker's client uses
 * only the first address.
 */
export function contextArchive(name: string, hosts: string, { ca, cert, key }: TlsFiles): Buffer {
  const meta = {
    Name: name,
    Metadata: { [hostsKey]: hosts },
    Endpoints: { docker: { Host: splitAddresses(hosts)[0], SkipTLSVerify: false } },
  };
  return tar({
    'meta.json': JSON.stringify(meta),
    'tls/docker/ca.pem': ca,
    'tls/docker/cert.pem': cert,
    'tls/docker/key.pem': key,
  });
}

/**
 * Whether `start` is the beginning of an archive that holds a key, as `access create` and `docker
 * context export` write it.
 */
export function isAccessStart(start: Buffer): boolean {
  return start.indexOf('meta.json\0') === 0 && start.includes('tls/docker/key.pem\0');
}

/**
 * Packs files as POSIX.1-1988 (ustar): a header for each file, its content filled up to a multiple
 * of 512 bytes, and two empty blocks at the end.
 */
function tar(files: Readonly<Record<string, string>>): Buffer {
  const parts = Object.entries(files).flatMap(([name, text]) => {
    const header = Buffer.alloc(512);
    const content = Buffer.from(text);
    const octal = (value: number, width: number) => value.toString(8).padStart(width, '0');
    header.write(name, 0);
    header.write(octal(0o600, 7), 100);
    header.write(octal(content.length, 11), 124);
    header.write('        0', 148); // the checksum counts as blanks; type 0 is a plain file
    header.write('ustar\x0000', 257);
    const sum = header.reduce((total, byte) => total + byte, 0);
    header.write(`${octal(sum, 6)}\0`, 148);
    return [header, content, Buffer.alloc(-content.length & 511)];
  });
  return Buffer.concat([...parts, Buffer.alloc(1024)]);
}
