/** Gives HAProxy the sites' certificates. One that it refuses affects no other. */
import type { NetworkState } from '../../../model/networks/network.ts';
import type { SiteRecord } from '../../../model/routes/proxy.ts';
import { createInternalRoot, issueSite } from '../../../pki/site.ts';
import { pathsIn } from './layout.ts';
import { digest, wildcardOf } from './rules.ts';
import type { ProxySocket } from './socket.ts';

export interface SiteCertificate {
  /**
   * HAProxy's name for the certificate, which changes with the content. A file of that name exists
   * only while HAProxy starts.
   */
  readonly path: string;
  readonly host: string;
  readonly pem: string;
  /** The certificate's line in HAProxy's list of certificates. */
  readonly line: string;
}

/** The longest chain and key that are sent: a command and its payload must fit HAProxy's buffer. */
const pemCharsMax = 30_000;
const digests = new WeakMap<SiteRecord, string>();

let throwAwayPem: string | undefined;

/** Returns a certificate that nobody trusts. All hosts share it for as long as the daemon runs. */
function getThrowAway(now: number): string {
  if (throwAwayPem !== undefined) return throwAwayPem;
  const { chainPem, keyPem } = issueSite(createInternalRoot(now), 'no-certificate-yet.invalid', now);
  throwAwayPem = (chainPem + keyPem).trim();
  return throwAwayPem;
}

/**
 * Whether a host needs an untrusted certificate until it has its own, because a CDN may redirect
 * the CA's challenge to HTTPS. Not if a wildcard's certificate covers the host: the untrusted one
 * would hide it.
 */
function needsThrowAway({ host, thumbprint }: SiteRecord, sites: NetworkState['sites']): boolean {
  return thumbprint !== undefined && !host.startsWith('*') && sites?.get(wildcardOf(host))?.pem === undefined;
}

export function certificatesOf({ sites }: NetworkState, dir: string, now: number): readonly SiteCertificate[] {
  return [...(sites?.values() ?? [])].flatMap((site) => {
    const { host, pem = needsThrowAway(site, sites) ? getThrowAway(now) : undefined } = site;
    if (pem === undefined) return [];
    if (!digests.has(site)) digests.set(site, digest(`${host} ${pem}`).slice(0, 32));
    // gRPC needs HTTP/2, also on a version of HAProxy where other hosts go without.
    const routes = [...site.routes, ...(sites?.get(wildcardOf(host))?.routes ?? [])];
    const needsHttp2 = routes.some(({ protocol }) => protocol === 'h2c');
    const path = `${dir}/${digests.get(site)}${needsHttp2 ? '-h2' : ''}.pem`;
    return { path, host, pem, line: `${path} ${needsHttp2 ? '[alpn h2,http/1.1] ' : ''}${host}` };
  });
}

/** Reads the certificates in use, and returns the host of each by its path. */
async function servedCertificates(socket: ProxySocket): Promise<ReadonlyMap<string, string>> {
  const lines = await socket.list(`show ssl crt-list ${pathsIn(socket.dir).certificates}`);
  return new Map(lines.map((words) => [words[0] ?? '', words.at(-1) ?? '']));
}

/**
 * Gives HAProxy the wanted certificates, and removes the others. Returns, by host, why HAProxy
 * refused a certificate. Such a host keeps its earlier certificate.
 */
export async function syncCertificates(
  socket: ProxySocket,
  wanted: readonly SiteCertificate[],
): Promise<ReadonlyMap<string, string>> {
  const served = await servedCertificates(socket);
  const refused = new Map<string, string>();
  const retained = new Set(wanted.map(({ path }) => path));
  // Discard the certificates that are stored but not served. A daemon that was killed may have left
  // a transaction open, which blocks all others.
  const stored = (await socket.list('show ssl cert')).map(([path = '']) => path.replace(/^\*/, ''));
  await socket.tell(stored.filter((path) => !served.has(path)).flatMap(discard));
  for (const certificate of wanted.filter(({ path }) => !served.has(path))) {
    const reason = await add(socket, certificate);
    if (reason === undefined) continue;
    refused.set(certificate.host, reason.replaceAll(certificate.path, certificate.host).replaceAll(/\s+/g, ' '));
    await socket.tell(discard(certificate.path));
  }
  const old = [...served].filter(([path, host]) => !retained.has(path) && !refused.has(host));
  const list = pathsIn(socket.dir).certificates;
  await socket.tell(old.flatMap(([path]) => [`del ssl crt-list ${list} ${path}`, `del ssl cert ${path}`]));
  return refused;
}

function discard(path: string): readonly string[] {
  return [`abort ssl cert ${path}`, `del ssl cert ${path}`];
}

/** Adds a certificate to the running HAProxy. Returns why that failed, if it did. */
async function add(socket: ProxySocket, { path, line, pem }: SiteCertificate): Promise<string | undefined> {
  if (pem.length > pemCharsMax) return `chain and key have more than ${pemCharsMax} bytes`;
  const steps = [
    [`new ssl cert ${path}`, 'New empty'],
    [`set ssl cert ${path} <<\n${pem}\n`, 'Transaction created'],
    [`commit ssl cert ${path}`, 'Success!'],
    [`add ssl crt-list ${pathsIn(socket.dir).certificates} <<\n${line}\n`, 'Success!'],
  ] as const;
  for (const [command, success] of steps) {
    const said = await socket.ask(command);
    if (!said.includes(success)) return said;
  }
  return undefined;
}
