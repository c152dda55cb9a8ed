/** Hosts and a laptop with the stack `shop`, whose database has rows and a backup in `restic.env`. */
import { join } from 'node:path';
import { expect } from 'vitest';
import { pushImage } from '../fixtures/images.ts';
import { postgresImage } from '../fixtures/postgres.ts';
import { beCalm, postponeBackups } from './cluster.ts';
import { type Host, Hosts, type HostsOptions } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { Laptop } from './laptop.ts';

const quickly = { stop_grace_period: '5s', deploy: { update_config: { monitor: '1s' } } };

export const shopFile = {
  services: {
    web: { image: 'busybox', command: 'sleep 1d', stop_signal: 'SIGKILL', ...quickly },
    db: {
      image: 'postgres:17-alpine',
      healthcheck: { test: "psql -U postgres -h 127.0.0.1 -c ''", interval: '1s', start_period: '5m' },
      volumes: ['data:/var/lib/postgresql/data'],
      ...quickly,
    },
  },
  volumes: { data: {} },
};

export class ShopSite {
  readonly hosts: Hosts;
  readonly laptop: Laptop;

  private constructor(hosts: Hosts, laptop: Laptop) {
    this.hosts = hosts;
    this.laptop = laptop;
  }

  /** Starts no daemon. `Hosts.down` ends the site. */
  static async up(options: HostsOptions): Promise<ShopSite> {
    const hosts = await Hosts.up(options);
    await serveLocalImages(hosts);
    await pushImage(hosts.mirrors[0], 'library/postgres:17-alpine', postgresImage());
    const site = new ShopSite(hosts, await Laptop.up(hosts));
    site.laptop.write({ 'compose.yaml': JSON.stringify(shopFile) });
    site.writeResticEnv('repository');
    return site;
  }

  writeResticEnv(folder: string): void {
    const text = `RESTIC_REPOSITORY=${join(this.hosts.dir, folder)}\nRESTIC_PASSWORD=of-${folder}\n`;
    this.laptop.write({ 'restic.env': text });
  }

  /** Creates a cluster on the running host, and returns the warnings about the repository. */
  async found(host: Host): Promise<string> {
    for (const args of [['init', '--data-path', 'plain'], beCalm, postponeBackups]) await host.ok(args);
    await host.ok(['secret', 'create', 'offsite', join(this.laptop.dir, 'restic.env')]);
    const { code, stderr } = await host.cli(['update', '--backup-to', 'offsite']);
    expect(code, stderr).toBe(0);
    return stderr;
  }

  /** Returns the deploy's warnings. */
  async deploy(host: Host, ...flags: string[]): Promise<string> {
    const file = join(this.laptop.dir, 'compose.yaml');
    const { code, stderr } = await host.cli(['stack', 'deploy', '--detach=false', ...flags, '-c', file, 'shop']);
    expect(code, stderr).toBe(0);
    return stderr;
  }

  /** Starts the host as a cluster that has saved 1,000 orders. */
  async openShop(host: Host): Promise<void> {
    await host.start();
    await this.found(host);
    await this.deploy(host);
    await queryShop(host, 'create table orders as select generate_series(1, 1000) id');
    await host.ok(['backups', 'run']);
  }
}

export async function queryShop(host: Host, text: string): Promise<string> {
  return (await host.ok(['exec', 'shop_db', 'psql', '-U', 'postgres', '-Atc', text])).trim();
}

export async function countOrders(host: Host): Promise<number> {
  return Number(await queryShop(host, 'select count(distinct id) from orders'));
}
