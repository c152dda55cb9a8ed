/** The addresses at which a registry is tried, and whom the node trusts there. */
import { join } from 'node:path';
import { BoundedCache } from '../../lib/bounded-cache.ts';
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { hostOf, isLoopback } from '../../model/networks/proxy.ts';
import { contains, parseBlock } from '../../model/values/ip.ts';
import type { HttpTrust, Outbound } from '../outbound/outbound.ts';

export interface Endpoint {
  readonly base: URL;
  readonly trust: HttpTrust;
}

interface EndpointsOptions {
  readonly mirrors: readonly string[];
  readonly insecureRegistries: readonly string[];
  readonly certsDir: string;
  readonly outbound: Outbound;
}

const registriesMax = 256;

export class Endpoints {
  readonly #options: EndpointsOptions;
  readonly #mirrors: readonly URL[];
  /** Per registry: the scheme that answered last, tried first. */
  readonly #answered = new BoundedCache<string, string>(registriesMax);

  constructor(options: EndpointsOptions) {
    this.#options = options;
    this.#mirrors = options.mirrors.map(mirrorUrl);
  }

  mirrorsOf(registry: string): Promise<readonly Endpoint[]> {
    const mirrors = registry === 'docker.io' ? this.#mirrors : [];
    return Promise.all(mirrors.map(async (base) => this.#endpoint(base, base.host, await this.#isInsecure(base))));
  }

  async of(registry: string): Promise<readonly Endpoint[]> {
    if (registry === 'docker.io') return [this.#endpoint(new URL('https://registry-1.docker.io'), registry, false)];
    if (!/^[\w[][\w.:\]-]*$/.test(registry) || !URL.canParse(`https://${registry}`))
      throw invalid(`invalid registry ${quote(registry)}: must be host[:port]`);
    const secure = new URL(`https://${registry}`);
    if (!(await this.#isInsecure(secure))) return [this.#endpoint(secure, registry, false)];
    const plain = new URL(`http://${registry}`);
    const first = this.#answered.get(registry) ?? (isLoopback(secure) ? 'http:' : 'https:');
    return (first === 'http:' ? [plain, secure] : [secure, plain]).map((base) => this.#endpoint(base, registry, true));
  }

  answered(registry: string, { base }: Endpoint): void {
    this.#answered.set(registry, base.protocol);
  }

  #endpoint(base: URL, name: string, isUnverified: boolean): Endpoint {
    return { base, trust: { isUnverified, certsFolder: join(this.#options.certsDir, name) } };
  }

  /**
   * Whether the registry may use plain HTTP or an unknown certificate. As in Docker, a listed
   * network covers each name that has an address in it.
   */
  async #isInsecure(url: URL): Promise<boolean> {
    const { insecureRegistries: listed, outbound } = this.#options;
    const names = url.port === '' ? [url.host, `${url.host}:443`] : [url.host];
    if (isLoopback(url) || listed.some((entry) => names.includes(entry.toLowerCase()))) return true;
    const blocks = listed.flatMap((entry) => parseBlock(entry) ?? []);
    if (blocks.length === 0) return false;
    const addresses = await outbound.addresses(hostOf(url)).catch(() => []);
    return addresses.some((address) => blocks.some((block) => contains(block, address)));
  }
}

function mirrorUrl(mirror: string): URL {
  const text = mirror.includes('://') ? mirror : `https://${mirror}`;
  if (!URL.canParse(text)) throw invalid(`invalid mirror: unable to parse URL: ${mirror}`);
  const base = new URL(text.endsWith('/') ? text : `${text}/`);
  if (base.protocol !== 'http:' && base.protocol !== 'https:') {
    throw invalid(`invalid mirror: unsupported scheme "${base.protocol.slice(0, -1)}" in "${mirror}"`);
  }
  return base;
}
