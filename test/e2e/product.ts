/**
 * An application that forgives nothing, as the stack `shop`: a front end whose page names a hashed
 * script, an API that listens late and has no health check, a worker, a migration and PostgreSQL.
 * Its programs are in `test/fixtures/product`. Never soften them to make a test pass.
 */
import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, stringify } from 'yaml';
import { findProgram } from '../../src/worker/system/programs.ts';
import { buildImage, busyboxFiles, type ImageRequest, programFiles, pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { type Hosts, projectDir, type Result, until } from './hosts.ts';
import { askShop } from './visitor.ts';

export const lacksPostgres = findProgram('pg_ctlcluster') === undefined;

const ownServices = ['web', 'api', 'worker', 'migrate'] as const;
export type Faults = Partial<Record<(typeof ownServices)[number], 'crashes' | 'never listens'>>;

export interface ProductOptions {
  /** A laptop's folder, in which the test deploys with `--build`. Absent: releases go to the registry. */
  readonly buildsIn?: string;
  /** `auto` needs a CA. */
  readonly tls?: 'internal' | 'auto';
}

const readSource = (name: string) => readFileSync(join(projectDir, 'test/fixtures/product', name), 'utf8');

/** Serves the base image and PostgreSQL. Call it before the daemons start, unless they have a mirror. */
export async function serveProductImages(hosts: Hosts): Promise<void> {
  if (hosts.mirrors.length === 0) hosts.mirrors = [await hosts.startRegistry()];
  await pushImage(hosts.mirrors[0], 'library/product-base', buildImage(describeBase()));
  await pushImage(hosts.mirrors[0], 'library/postgres:17-alpine', postgresImage(0));
}

export class Product {
  readonly dir: string;
  /** Tests may change these two. {@link save} and {@link deploy} write them. */
  readonly compose = parse(readSource('compose.yaml'));
  readonly env: Record<string, string> = { DB_HOST: 'db', DB_USER: 'postgres', GREETING: 'hello' };
  readonly #hosts: Hosts;
  readonly #isBuilt: boolean;

  constructor(hosts: Hosts, { buildsIn, tls = 'internal' }: ProductOptions = {}) {
    this.#hosts = hosts;
    this.#isBuilt = buildsIn !== undefined;
    this.dir = buildsIn ?? join(hosts.dir, 'product');
    const { web, api } = this.compose.services;
    for (const route of [...web['x-routes'], ...api['x-routes']]) route.tls = tls;
    this.#write({
      Dockerfile: readSource('Dockerfile'),
      '.dockerignore': '*\n!app\n',
      '.gitignore': '*.txt\n',
      'api_key.txt': 'first-key\n',
      'db_password.txt': 'a-long-password\n',
    });
  }

  /** Makes this release the one that the next deploy brings. Its name has to be a valid tag. */
  async release(name: string, faults: Faults = {}): Promise<void> {
    const files = listReleaseFiles(name, faults);
    if (this.#isBuilt) {
      rmSync(join(this.dir, 'app'), { recursive: true, force: true });
      this.#write(files);
    } else {
      const layer = Object.fromEntries(Object.entries(files).map(([path, file]) => [`/${path}`, { file }]));
      const image = buildImage({ ...describeBase(), layers: [layer] });
      await pushImage(this.#hosts.mirrors[0], `library/product:${name}`, image);
      for (const key of ownServices)
        Object.assign(this.compose.services[key] ?? {}, { build: undefined, image: `product:${name}` });
    }
    this.save();
  }

  /** Replaces its database with the stack `postgres`, as the page of `stacks/postgres` says. */
  usePostgresStack(): void {
    this.compose.networks = { postgres_clients: { external: true } };
    this.compose.secrets.postgres_db_password = { external: true };
    delete this.compose.services.db;
    for (const key of ['api', 'worker', 'migrate']) {
      delete this.compose.services[key].depends_on.db;
      Object.assign(this.compose.services[key], {
        environment: { DB_HOST: 'postgres_primary', DB_USER: 'app' },
        networks: ['default', 'postgres_clients'],
        secrets: [{ source: 'postgres_db_password', target: 'db_password' }],
      });
    }
  }

  save(): void {
    const variables = Object.entries(this.env).map(([name, value]) => `${name}=${value}\n`);
    this.#write({ 'compose.yaml': stringify(this.compose), '.env': variables.join('') });
  }

  /** Runs `stack deploy` on the first host. */
  deploy(flags: readonly string[] = ['--wait']): Promise<Result> {
    this.save();
    return this.#hosts.host(1).cli(['stack', 'deploy', '-c', join(this.dir, 'compose.yaml'), ...flags, 'shop']);
  }

  /** Waits until these proxies serve both routes. Only a site that had no task needs this. */
  async awaitOpening(proxies: readonly string[] = [this.#hosts.host(1).address]): Promise<void> {
    for (const proxy of proxies)
      for (const path of ['/', '/api'])
        await until(`${proxy} serves ${path}`, async () => (await askShop(proxy, path)).status === 200 || undefined);
  }

  async query(sql: string): Promise<readonly string[]> {
    const rows = await this.#hosts.host(1).ok(['exec', 'shop_db', 'psql', '-U', 'postgres', '-Atc', sql]);
    return rows.split('\n').filter(Boolean);
  }

  /** Lists `migrate began v1`, `migrate ended v1`, `worker started v1` and `worker stopped v1`, in order. */
  readJournal(): Promise<readonly string[]> {
    return this.query('select entry from journal order by id');
  }

  async findMissing(acknowledged: readonly string[]): Promise<readonly string[]> {
    const stored = new Set(await this.query('select id from orders'));
    return acknowledged.filter((id) => !stored.has(id));
  }

  #write(files: Readonly<Record<string, string>>): void {
    for (const [name, content] of Object.entries(files)) {
      mkdirSync(dirname(join(this.dir, name)), { recursive: true });
      writeFileSync(join(this.dir, name), content);
    }
  }
}

/** As with any bundler, a release has only its own script. */
function listReleaseFiles(name: string, faults: Faults): Record<string, string> {
  const script = `${'// Stands for a framework.\n'.repeat(200)}
fetch('/api').then(async (answer) => (document.querySelector('p').textContent = await answer.text()));\n// ${name}\n`;
  const path = `/app-${createHash('sha256').update(script).digest('hex').slice(0, 8)}.js`;
  return {
    'app/release': name,
    'app/faults': Object.entries(faults)
      .map((fault) => `${fault.join(' ')}\n`)
      .join(''),
    'app/www/index.html': `<!DOCTYPE html>\n<h1>${name}</h1><p></p>\n<script src="${path}"></script>\n`,
    [`app/www${path}`]: script,
  };
}

const nginxConf = `user root;
error_log /dev/stderr warn;
pid /run/nginx.pid;
events {}
http {
  types { text/html html; text/javascript js; }
  access_log off;
  server { listen 80; root /app/www; }
}
`;

let base: ImageRequest | undefined;

function describeBase(): ImageRequest {
  const psql = `/usr/lib/postgresql/${readdirSync('/usr/lib/postgresql').at(-1)}/bin/psql`;
  base ??= {
    files: Object.assign(busyboxFiles(), ...['/usr/sbin/nginx', '/usr/bin/perl', psql].map(programFiles), {
      '/bin/psql': { link: psql },
      '/etc/nginx/nginx.conf': { file: nginxConf },
      '/var/log/nginx': { dir: true },
      '/var/lib/nginx': { dir: true },
      '/app/start': { file: readSource('start'), mode: 0o755 },
      '/app/sql': { file: readSource('sql'), mode: 0o755 },
      '/app/api.pl': { file: readSource('api.pl') },
    }),
    config: {},
    gzipLevel: 0,
  };
  return base;
}
