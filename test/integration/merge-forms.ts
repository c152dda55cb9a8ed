/** Values of each key of a service that has an effect, in each form, and with overlaps. */

type Forms = Readonly<Record<string, readonly unknown[]>>;

const switches = [true, false];
const words = ['one', 'two'];
const sizes = ['64m', 134_217_728];
const times = ['5s', '1m'];
const lists = (one: string, two: string) => [[one], [two], [two, one], []];
const textOrLists = (one: string, two: string) => [one, two, ...lists(one, two)];
const pairs = (one: string, two: string) => [{ [one]: 1 }, { [one]: '2', [two]: '2' }, [`${one}=3`], [`${two}=4`], {}];
const commands = ['run "a b"', ['other', 'c'], []];
const hosts = [['one:192.0.2.1'], ['one=192.0.2.2'], { one: '192.0.2.1' }, { two: '192.0.2.3' }];
const ulimits = [{ nofile: 4096 }, { nproc: 99 }, { nofile: { soft: 1, hard: 2 } }];
const files = [
  ['dev'],
  [{ source: 'dev', mode: 256 }],
  [{ source: 'test', target: 'pw' }],
  [{ source: 'prod', target: 'pw' }],
];
const updates = [
  { parallelism: 2, delay: '1s', order: 'start-first' },
  { parallelism: 0, monitor: '2s', failure_action: 'pause', max_failure_ratio: 0.5 },
];
const gpus = [[{ capabilities: ['gpu'], count: 1 }], [{ capabilities: ['gpu'], count: 2 }]];

/** By the path of the key. `SERVICE` stands for the name of the service. */
export const forms: Forms = {
  build: ['./one', { context: './two' }, { context: '.', dockerfile: 'Other' }],
  'build.additional_contexts': [{ a: './one' }, ['a=./two'], ['b=./two']],
  'build.args': pairs('A', 'B'),
  'build.cache_from': lists('one', 'two'),
  'build.cache_to': lists('one', 'two'),
  'build.context': ['./one', './two'],
  'build.dockerfile': words,
  'build.dockerfile_inline': ['FROM one', 'FROM two'],
  'build.entitlements': lists('network.host', 'security.insecure'),
  'build.extra_hosts': hosts,
  'build.isolation': words,
  'build.labels': pairs('a', 'b'),
  'build.network': ['host', 'none'],
  'build.no_cache': switches,
  'build.no_cache_filter': textOrLists('one', 'two'),
  'build.platforms': lists('linux/amd64', 'linux/arm64'),
  'build.privileged': switches,
  'build.provenance': ['mode=max', 'false'],
  'build.pull': switches,
  'build.sbom': ['true', 'false'],
  'build.secrets': [['dev'], [{ source: 'test', target: 'pw' }], [{ source: 'prod', target: 'pw' }]],
  'build.shm_size': sizes,
  'build.ssh': [['default'], ['a=/one'], { a: '/two' }, { b: '/two' }],
  'build.tags': lists('one', 'two'),
  'build.target': words,
  'build.ulimits': ulimits,
  cap_add: lists('NET_ADMIN', 'SYS_TIME'),
  cap_drop: lists('CHOWN', 'KILL'),
  command: commands,
  configs: files,
  container_name: ['SERVICE-one', 'SERVICE-two'],
  cpus: [0.5, '2'],
  credential_spec: [{}],
  depends_on: [
    ['db'],
    ['cache'],
    { db: { condition: 'service_healthy' } },
    { db: { condition: 'service_started', required: false } },
    { cache: { condition: 'service_completed_successfully' } },
    [],
  ],
  'deploy.endpoint_mode': ['vip', 'dnsrr'],
  'deploy.labels': pairs('a', 'b'),
  'deploy.mode': ['global', 'replicated'],
  'deploy.placement.constraints': lists('node.role==worker', 'node.labels.a==b'),
  'deploy.placement.max_replicas_per_node': [1, 2],
  'deploy.placement.preferences': [[{ spread: 'node.labels.a' }], [{ spread: 'node.labels.b' }]],
  'deploy.replicas': [0, 2],
  'deploy.resources.limits': [
    { cpus: '1', memory: '1g' },
    { cpus: 2, pids: 9 },
  ],
  'deploy.resources.reservations': [{ cpus: '1', memory: '1g' }, { cpus: 0.5 }],
  'deploy.resources.reservations.devices': gpus,
  'deploy.resources.reservations.generic_resources': words.map((kind) => [
    { discrete_resource_spec: { kind, value: 1 } },
  ]),
  'deploy.restart_policy': [
    { condition: 'any', delay: '1s' },
    { condition: 'on-failure', max_attempts: 2, window: '1m' },
  ],
  'deploy.rollback_config': updates,
  'deploy.update_config': updates,
  device_cgroup_rules: lists('c 1:3 r', 'b 7:* rw'),
  devices: [['/dev/a:/dev/a:rwm'], [{ source: '/dev/a', target: '/dev/a', permissions: 'rwm' }], ['/dev/b:/dev/c:r']],
  dns: textOrLists('192.0.2.1', '192.0.2.2'),
  dns_opt: lists('ndots:2', 'rotate'),
  dns_search: textOrLists('one.test', 'two.test'),
  entrypoint: commands,
  env_file: [...textOrLists('one.env', 'two.env'), [{ path: 'one.env' }], [{ path: 'none.env', required: false }]],
  environment: [...pairs('A', 'test'), ['A'], { A: null }, { A: '' }],
  extra_hosts: hosts,
  gpus: ['all', ...gpus],
  group_add: lists('one', 'two'),
  healthcheck: [
    { test: 'one', interval: '1s', retries: 2 },
    { test: ['CMD', 'two'], timeout: '2s' },
    { start_period: '1m', start_interval: '2s' },
    { disable: true },
    { disable: false },
  ],
  hostname: words,
  image: words,
  init: switches,
  ipc: ['host', 'private'],
  isolation: ['default'],
  label_file: textOrLists('one.env', 'two.env'),
  labels: [...pairs('A', 'b'), ['A']],
  links: lists('db:SERVICE-one', 'db:SERVICE-two'),
  logging: [
    { driver: 'json-file', options: { 'max-size': '1m' } },
    { driver: 'local' },
    { options: { 'max-file': '2' } },
  ],
  mem_limit: sizes,
  mem_reservation: sizes,
  network_mode: ['host', 'none'],
  networks: [
    ['default'],
    ['proxy'],
    { default: null },
    { default: { aliases: ['one'] } },
    { proxy: { aliases: ['two'] } },
  ],
  oom_score_adj: [1, -1],
  pid: ['host', ''],
  pids_limit: [10, 20],
  platform: ['linux/amd64', 'linux/arm64'],
  ports: [
    [81],
    ['8080:80'],
    ['8080:80/udp'],
    ['127.0.0.1:8082:80'],
    ['8080-8081:80-81'],
    [{ target: 80, published: '8080', protocol: 'tcp', mode: 'host' }],
    [{ target: 90, published: 9090 }],
  ],
  privileged: switches,
  profiles: lists('on', 'off'),
  pull_policy: ['always', 'missing'],
  read_only: switches,
  restart: ['always', 'on-failure:2'],
  runtime: words,
  scale: [0, 3],
  secrets: files,
  security_opt: lists('no-new-privileges:true', 'seccomp=unconfined'),
  shm_size: sizes,
  stdin_open: switches,
  stop_grace_period: times,
  stop_signal: ['SIGINT', 'SIGQUIT'],
  sysctls: pairs('net.core.somaxconn', 'net.ipv4.ip_forward'),
  tmpfs: [...textOrLists('/t:size=1m', '/u'), ['/t:size=2m']],
  tty: switches,
  ulimits,
  user: words,
  volumes: [
    ['dev:/data/'],
    ['prod:/data'],
    ['./one:/x/../data:ro'],
    ['/data'],
    ['dev:/other'],
    [{ type: 'volume', source: 'prod', target: '/data', read_only: true }],
    [{ type: 'tmpfs', target: '/other' }],
  ],
  working_dir: ['/one', '/two'],
};

/** Whether Compose can put this value over every other. It fails with "cannot override" if not. */
export function canOverride(key: string, value: unknown): boolean {
  if (key === 'gpus' || key === 'build.no_cache_filter') return Array.isArray(value);
  if (key === 'build.ssh') return !Array.isArray(value);
  return key !== 'build.ulimits' || value !== ulimits[0];
}
