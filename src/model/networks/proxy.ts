/** `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, with the meaning that dockerd gives them. Pure. */
import { ClusterError } from '../../lib/errors.ts';
import { contains, parseAddress, parseBlock } from '../values/ip.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Returns the proxy for a request, if any. Errors never quote the variable, which may contain a
 * password.
 */
export function proxyFor(url: URL, env: Environment): URL | undefined {
  const name = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY';
  const value = variable(env, name);
  const exemptions = variable(env, 'NO_PROXY').split(/[\s,]+/);
  if (value === '' || isLoopback(url) || exemptions.some((entry) => exempts(entry.toLowerCase(), url)))
    return undefined;
  const text = value.includes('://') ? value : `http://${value}`;
  const proxy = URL.canParse(text) ? new URL(text) : undefined;
  // If a password has an unencoded `/`, `?` or `#`, the text before that character would pass for
  // the proxy's address.
  if (proxy !== undefined && /^https?:$/.test(proxy.protocol) && proxy.pathname + proxy.search + proxy.hash === '/')
    return proxy;
  const form = 'http(s)://[USER:PASSWORD@]HOST[:PORT], with special characters of the password percent-encoded';
  throw new ClusterError('failed_precondition', `the daemon's ${name} must be ${form}`);
}

export function isLoopback({ hostname }: URL): boolean {
  return /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(hostname);
}

/** The name or address, without the brackets of IPv6. */
export function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[|\]$/g, '');
}

export function portOf({ port, protocol }: URL): number {
  return Number(port || (protocol === 'https:' ? 443 : 80));
}

function variable(env: Environment, name: string): string {
  return (env[name] || env[name.toLowerCase()] || '').trim();
}

/**
 * Whether an entry of `NO_PROXY` exempts the URL. An entry that is a network exempts only
 * addresses, because a host behind a proxy may be unable to resolve names.
 */
function exempts(entry: string, url: URL): boolean {
  if (entry === '*') return true;
  const host = hostOf(url);
  const block = parseBlock(entry);
  if (block !== undefined) return contains(block, host);
  const [, name = entry, port] = /^\[(.+)\](?::(\d+))?$/.exec(entry) ?? /^([^:]+):(\d+)$/.exec(entry) ?? [];
  if (name === '' || (port !== undefined && Number(port) !== portOf(url))) return false;
  const address = parseAddress(host);
  if (address !== undefined) return parseAddress(name)?.value === address.value;
  const domain = name.replace(/^\*\./, '.');
  return domain.startsWith('.') ? host.endsWith(domain) : host === domain || host.endsWith(`.${domain}`);
}
