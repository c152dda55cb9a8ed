/**
 * Contexts of Docker's client: the address of an API and the files for TLS. `access create` writes
 * one as an archive for `docker context import`. `--context` reads those of Docker's client.
 */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { Endpoint, TlsFiles } from '../client/index.ts';
import { decodeText } from '../lib/decode.ts';
import { ClusterError, messageOf } from '../lib/errors.ts';
import { codeOf, type FileKind, readUserFile } from '../lib/user-file.ts';
import type { World } from './context.ts';

/** Where Docker's client keeps its configuration. */
export function dockerFolder(env: World['env']): string {
  return env['DOCKER_CONFIG'] ?? join(env['HOME'] ?? '/root', '.docker');
}

/**
 * Errors: `not_found`; `invalid` also when a TCP context has no certificate, so that nothing is
 * ever sent in the clear by mistake.
 */
export async function readContext(env: World['env'], name: string): Promise<Endpoint> {
  const folder = join(dockerFolder(env), 'contexts');
  const id = createHash('sha256').update(name).digest('hex');
  const meta = await readText(join(folder, 'meta', id, 'meta.json'), 'a file of settings').catch((cause) => {
    if (codeOf(cause) !== 'ENOENT') throw cause;
    const advice = `import it with "docker context import ${name} FILE", FILE being from "tscluster access create"`;
    throw new ClusterError('not_found', `there is no context "${name}" in ${folder}: ${advice}`, { cause });
  });
  try {
    const host = String(JSON.parse(meta).Endpoints.docker.Host);
    if (!host.startsWith('tcp:')) return { host };
    return { host, tls: await readTls(join(folder, 'tls', id, 'docker')) };
  } catch (cause) {
    throw new ClusterError('invalid', `cannot use the context "${name}": ${messageOf(cause)}`, { cause });
  }
}

/**
 * Without a context DOCKER_TLS_VERIFY turns TLS on, and DOCKER_CERT_PATH is the folder of its
 * files, like in Docker's client.
 */
export async function endpointOf(env: World['env'], host: string): Promise<Endpoint> {
  if (!env['DOCKER_TLS_VERIFY']) return { host };
  return { host, tls: await readTls(env['DOCKER_CERT_PATH'] || dockerFolder(env)) };
}

async function readTls(folder: string): Promise<TlsFiles> {
  const pem = (name: string) => readText(join(folder, `${name}.pem`), 'a file of certificates or keys');
  const [ca, cert, key] = await Promise.all([pem('ca'), pem('cert'), pem('key')]);
  return { ca, cert, key };
}

async function readText(path: string, kind: FileKind): Promise<string> {
  return decodeText(await readUserFile(path, kind), path);
}

export function contextArchive(name: string, host: string, { ca, cert, key }: TlsFiles): Buffer {
  const meta = { Name: name, Metadata: {}, Endpoints: { docker: { Host: host, SkipTLSVerify: false } } };
  return tar({
    'meta.json': JSON.stringify(meta),
    'tls/docker/ca.pem': ca,
    'tls/docker/cert.pem': cert,
    'tls/docker/key.pem': key,
  });
}

/**
 * POSIX.1-1988 (ustar): a header for each file, its content filled up to 512 bytes, and two empty
 * blocks.
 */
function tar(files: Readonly<Record<string, string>>): Buffer {
  const parts = Object.entries(files).flatMap(([name, text]) => {
    const header = Buffer.alloc(512);
    const content = Buffer.from(text);
    const octal = (value: number, width: number) => value.toString(8).padStart(width, '0');
    header.write(name, 0);
    header.write(octal(0o600, 7), 100);
    header.write(octal(content.length, 11), 124);
    header.write('        0', 148); // the sum counts itself as blanks; a plain file
    header.write('ustar\x0000', 257);
    const sum = header.reduce((total, byte) => total + byte, 0);
    header.write(`${octal(sum, 6)}\0`, 148);
    return [header, content, Buffer.alloc(-content.length & 511)];
  });
  return Buffer.concat([...parts, Buffer.alloc(1024)]);
}
