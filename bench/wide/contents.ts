/** What a cluster holds before the first row: files, and the script that deploys them. */
import { stringify } from 'yaml';
import type { Files } from '../../scripts/package/tree.ts';
import { savedFiles, tarOf } from '../../src/client/testing/archives.ts';

export interface Size {
  /** How many times the usual size it is. */
  readonly times: number;
  /** The nodes that run tasks. */
  readonly nodes: number;
}

/** `dev` has at most 20 nodes, so they grow less than the rest. */
export const sizes = { usual: { times: 1, nodes: 3 }, large: { times: 10, nodes: 10 } } as const;

/** Updates take all tasks at once and do not watch them, because waiting costs nothing. */
const atOnce = { parallelism: 0, monitor: '1ms' };
export const atOnceFlags = ['update', 'rollback']
  .map((kind) => `--${kind}-parallelism 0 --${kind}-monitor 1ms`)
  .join(' ');

function count<T>(length: number, make: (at: number) => T): T[] {
  return Array.from({ length }, (_, at) => make(at));
}

function describeService(name: string, replicas: number) {
  return {
    image: `registry.test/${name}:1`,
    environment: Object.fromEntries(count(20, (at) => [`SETTING_${at}`, `value ${at} of ${name}`])),
    deploy: { replicas, update_config: atOnce, rollback_config: atOnce },
  };
}

/** Six services with ten tasks, four secrets, two routes, a config, a network and a volume. */
function describeApp(): object {
  const secrets = count(4, (at) => `key${at}`);
  const services = count(6, (at) => ({
    ...describeService(`part${at}`, at < 4 ? 2 : 1),
    secrets: [secrets[at % 4]],
    configs: ['settings'],
    ...(at < 2 ? { 'x-routes': [`part${at}.\${APP}.localhost:80`] } : {}),
    ...(at === 5 ? { volumes: ['data:/data'] } : {}),
  }));
  return {
    services: Object.fromEntries(services.map((service, at) => [`part${at}`, service])),
    secrets: Object.fromEntries(secrets.map((name) => [name, { file: 'password' }])),
    configs: { settings: { file: 'settings' } },
    volumes: { data: {} },
  };
}

/**
 * All services share a secret and a config, and `$RELEASE` changes the first. The subnet is large,
 * so that no row waits for the addresses that the restarts of the rows before it have freed.
 */
function describeShop(serviceCount: number, subnet: string): object {
  const services = count(serviceCount, (at) => ({
    ...describeService(`shop${at}`, 1),
    ...(at === 0 ? { hostname: `release-\${RELEASE:-0}` } : {}),
    command: ['sh', '-c', 'echo started; sleep 9h'],
    secrets: ['shared'],
    configs: ['shared'],
  }));
  const shared = { shared: { external: true } };
  return {
    version: '3.8',
    services: Object.fromEntries(services.map((service, at) => [`shop${at}`, service])),
    networks: { default: { ipam: { config: [{ subnet }] } } },
    secrets: shared,
    configs: shared,
  };
}

/**
 * A migration, as many sites that wait for it as databases, and labels in place of the keys that
 * Docker's client ignores. In `dev`, only a database's anonymous volume has files.
 */
function describeSites(siteCount: number): object {
  const describeSite = (at: number) => {
    const { deploy, ...site } = describeService('site', 1);
    const routes = [
      `site${at}.localhost:80,auth=sites_users,rate=60/m,error_page=sites_page`,
      `site${at}.localhost/path0:80,allow=10.0.0.0/8`,
    ];
    const labels = {
      'tscluster.routes': routes.join(' '),
      'tscluster.depends-on': 'sites_migrate=service_completed_successfully',
    };
    return { ...site, image, volumes: [`disk0-${at}:/data`], deploy: { ...deploy, labels } };
  };
  const image = 'registry.test/site:release0';
  const describeDatabase = (at: number) => ({
    ...describeService('postgres', 1),
    volumes: ['/var/lib/postgresql/data', `spare${at}:/spare`],
  });
  const volumes = count(siteCount, (at) => [`disk0-${at}`, `spare${at}`]).flat();
  const { deploy } = describeService('migrate', 1);
  const migrate = {
    ...{ image, command: ['true'], secrets: ['users'], configs: ['page'] },
    deploy: { ...deploy, restart_policy: { condition: 'none' } },
  };
  return {
    version: '3.8',
    services: {
      migrate,
      ...Object.fromEntries(count(siteCount, (at) => [`site${at}`, describeSite(at)])),
      ...Object.fromEntries(count(siteCount, (at) => [`db${at}`, describeDatabase(at)])),
    },
    networks: { default: { ipam: { config: [{ subnet: '10.202.0.0/20' }] } } },
    volumes: Object.fromEntries(volumes.map((name) => [name, {}])),
    secrets: { users: { file: 'users' } },
    configs: { page: { file: 'page' } },
  };
}

export function listFiles({ times }: Size): Files {
  const toYaml = (file: object) => stringify(file, { aliasDuplicateObjects: false, lineWidth: 0 });
  const archive = (name: string) => tarOf(savedFiles([`${name}:1`], [name, 'base']));
  return {
    password: 'a password\n',
    settings: 'name = value\n'.repeat(400),
    'app.yaml': toYaml(describeApp()),
    'shop.yaml': toYaml(describeShop(10 * times, '10.200.0.0/20')),
    // An empty variable lets a plain deploy follow one that has set it.
    '.env': 'RELEASE=\n',
    'new.yaml': toYaml(describeShop(10 * times, '10.201.0.0/20')),
    'first-sites.yaml': toYaml(describeSites(5 * times)),
    users: 'ann:a-long-password\nbob:another-long-password\n',
    page: '<p>Back soon.</p>\n',
    'new.tar': archive('new'),
    'own.tar': archive('new/own'),
    ...Object.fromEntries(count(2 * times, (at) => [`image${at}.tar`, archive(`image${at}`)])),
  };
}

/** `$SPARE` is one more worker. It gets no tasks, so rows may take it out of the cluster. */
export const fillScript = `
tscluster node update --availability pause $SPARE
for file in image*.tar; do tscluster image load --input $file; done
for app in $(seq $((5 * TIMES))); do APP=app$app tscluster stack deploy -d -c app.yaml app$app; done
tscluster secret create shared password
tscluster config create shared settings
tscluster stack deploy -c shop.yaml shop
tscluster service create ${atOnceFlags} --name many --replicas $((3 * TIMES)) registry.test/many \\
  sh -c "$(yes 'echo a line of the log;' | head -20) sleep 9h"
tscluster service create ${atOnceFlags} --name one --route one.localhost:80,tls=internal \\
  --mount src=files,dst=/files --constraint node.hostname!=$SPARE registry.test/one`;
