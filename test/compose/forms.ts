/** What the generator writes: each supported key, in its short and its long form. */
import { forms as plainForms } from '../integration/merge-forms.ts';

/** A piece of YAML that JSON cannot write. */
export class Raw {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

type Forms = Readonly<Record<string, readonly unknown[]>>;

const commands = [null, 'serve --pass #4kq --save', 'sh -c \'a; b\' ""', 'echo $$HOME', '', 'a && b', 'a "b\\c" d\\ e'];
const hosts = [{ one: ['192.0.2.4', '192.0.2.5'] }, ['two=192.0.2.6,192.0.2.7'], ['six=[fd00::1]'], ['six:::1']];
const fileUses = [
  [{ source: 'prod', uid: '5', gid: '6', mode: '440' }],
  [{ source: 'prod', mode: new Raw('0400') }],
  [{ source: 'test', target: '/etc/test', mode: new Raw('0o600') }],
  [{ source: 'test', target: '/run/secrets/dev' }],
  ['prod', 'test'],
];
const gpus = [[{ driver: 'nvidia', device_ids: ['0', '1'], capabilities: ['gpu'] }]];
const sizes = ['.5g', '1e9', '1.5GB'];

const furtherForms: Forms = {
  'build.args': [['OUTER', 'INNER'], { SHELL_ONLY: null }],
  'build.extra_hosts': hosts,
  command: commands,
  configs: fileUses,
  depends_on: [{ db: { required: false } }, { cache: { restart: true } }, ['db', 'cache']],
  'deploy.resources.limits': [{ memory: '.5g' }, { memory: '-1' }],
  'deploy.resources.reservations.devices': gpus,
  devices: [['/dev/a'], ['/dev/d:/dev/c'], [{ source: '/dev/b', target: '/dev/e' }]],
  entrypoint: commands,
  env_file: [[{ path: 'raw.env', format: 'raw' }], ['uses.env'], ['one.env', 'uses.env']],
  environment: [
    ['OUTER', 'INNER', 'SHELL_ONLY'],
    { OUTER: null, INNER: null },
    { A: '${OUTER}-${INNER:-none}', B: '$$1', C: true },
    { A: new Raw('3.10'), B: new Raw('022'), C: new Raw('yes') },
    ['A=${COMPOSE_PROJECT_NAME}', 'B=${UNSET:+set}${OUTER:+set}', 'C=a=b'],
  ],
  extra_hosts: hosts,
  gpus,
  healthcheck: [{ test: ['NONE'] }, { interval: '1m30s', retries: '3' }],
  hostname: ['${COMPOSE_PROJECT_NAME}-host'],
  init: ['true'],
  label_file: ['uses.env'],
  labels: [{ b: null }, { A: true }],
  mem_limit: [...sizes, -1],
  networks: [
    ['default', 'proxy'],
    { proxy: { driver_opts: { a: 1 } } },
    { proxy: { aliases: ['three'] } },
    { proxy: {} },
  ],
  pids_limit: [-1],
  ports: [
    ['8080:81'],
    ['8082:80'],
    ['127.0.0.2:8082:80'],
    ['0.0.0.0:8083:80'],
    ['127.0.0.1::82'],
    [{ target: 85, published: 8085, source: 'masquerade' }],
    [{ name: 'web', target: '83', published: 8084, host_ip: '127.0.0.1', protocol: 'udp' }],
  ],
  restart: ['no', 'unless-stopped'],
  secrets: fileUses,
  shm_size: sizes,
  ulimits: [{ nofile: '512' }],
  volumes: [
    ['dev:/other:ro,nocopy'],
    ['/srv:/srv:rslave', '~/home:/home'],
    ['../up:/other:rw,z'],
    [
      {
        type: 'bind',
        source: './two',
        target: '/srv',
        consistency: 'cached',
        bind: { propagation: 'rshared', create_host_path: false },
      },
    ],
    [{ type: 'volume', source: 'dev', target: '/other', volume: { nocopy: true, subpath: 'sub' } }],
    [{ type: 'tmpfs', target: '/srv', tmpfs: { size: '1m', mode: new Raw('01777') } }],
  ],
};

/** By the path of the key in a service. */
export const serviceForms: Forms = Object.fromEntries(
  Object.entries(plainForms).map(([key, values]) => [key, [...values, ...(furtherForms[key] ?? [])]]),
);

const named = [
  null,
  { external: true },
  { external: true },
  { external: false },
  { external: { name: 'old' } },
  { name: 'own' },
  { name: '${COMPOSE_PROJECT_NAME}_named' },
  { labels: { a: '1', b: 2 } },
  { labels: ['b=3'] },
];
const stored = [
  ...named.slice(1),
  { file: './two.env' },
  { environment: 'OUTER' },
  { content: 'port=${OUTER}' },
  { template_driver: 'golang' },
  { driver: 'vault', driver_opts: { a: 1 } },
];
const range = { subnet: '10.9.0.0/24', ip_range: '10.9.0.0/25', gateway: '10.9.0.1', aux_addresses: { a: '10.9.0.9' } };

/** Whole entries, by their section. */
export const entryForms: Forms = {
  networks: [
    ...named,
    { driver: 'overlay', driver_opts: { encrypted: '', mtu: 1400 } },
    { driver_opts: { mtu: '1300' } },
    { internal: true, attachable: true, enable_ipv6: true },
    { internal: false, attachable: false, enable_ipv6: false },
    { ipam: { driver: 'default', options: { a: 'b' }, config: [range] } },
    { ipam: { config: [{ subnet: '10.8.0.0/24' }] } },
  ],
  volumes: [
    ...named,
    { driver: 'local', driver_opts: { type: 'nfs', device: 'nas:/a', o: 'ro' } },
    { driver_opts: { type: 'nfs', device: 'nas:/b' } },
  ],
  secrets: stored,
  configs: stored,
};
