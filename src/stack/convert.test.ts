import { describe, expect, test } from 'vitest';
import { convertStack } from './convert.ts';
import { atOnce } from './file/location.ts';
import { mergeFiles } from './file/merge.ts';
import { normalize } from './file/normalize.ts';
import { parseSource } from './file/parse.ts';
import { renderStack } from './file/render.ts';

const paths = (path: string) => (path.startsWith('/') ? path : `/base/${path.replace(/^\.\//, '')}`);
const parse = (text: string, variables: Record<string, string> = {}) =>
  parseSource({ name: 'stack.yml', text }, variables, paths);

function convert(
  text: string,
  options: { more?: string[]; env?: Record<string, string>; files?: Record<string, string> } = {},
) {
  const env = options.env ?? {};
  const file = normalize(mergeFiles([text, ...(options.more ?? [])].map((source) => parse(source, env))), atOnce);
  const contents = new Map(Object.entries(options.files ?? {}).map(([name, data]) => [paths(name), Buffer.from(data)]));
  return convertStack({ stack: 'st', file, contents });
}

const web = (body: string, rest = '') =>
  convert(`services:\n  web:\n    image: nginx\n${body.replace(/^/gm, '    ')}\n${rest}`).services[0]?.spec;
const container = (body: string, rest = '') => web(body, rest)?.TaskTemplate.ContainerSpec;

describe('a service', () => {
  test('at its plainest: names and labels of the stack, and its default network', () => {
    expect(convert('services: {web: {image: nginx}}')).toEqual({
      services: [
        {
          key: 'web',
          spec: {
            Name: 'st_web',
            Labels: { 'com.docker.stack.namespace': 'st', 'com.docker.stack.image': 'nginx' },
            TaskTemplate: {
              ContainerSpec: { Image: 'nginx', Labels: { 'com.docker.stack.namespace': 'st' } },
              Resources: {},
              Placement: {},
              Networks: [{ Target: 'st_default', Aliases: ['web'] }],
              ForceUpdate: 0,
            },
            Mode: { Replicated: {} },
            EndpointSpec: {},
          },
        },
      ],
      networks: [
        {
          Name: 'st_default',
          Driver: 'overlay',
          Options: {},
          Labels: { 'com.docker.stack.namespace': 'st' },
          Internal: false,
          Attachable: false,
          IPAM: null,
        },
      ],
      externalNetworks: [],
      secrets: [],
      configs: [],
    });
  });

  test.each([
    ['command: sh -c "a b"', { Args: ['sh', '-c', 'a b'] }],
    ['entrypoint: [x, y]', { Command: ['x', 'y'] }],
    ['environment: {A: 1, B: two, C: null}', { Env: ['A=1', 'B=two', 'C'] }],
    ['environment: [B=2, A]', { Env: ['A', 'B=2'] }],
    ['labels: [a=b, c]', { Labels: { a: 'b', c: '', 'com.docker.stack.namespace': 'st' } }],
    [
      'healthcheck: {test: "curl x", interval: 1m30s, retries: 3}',
      { Healthcheck: { Test: ['CMD-SHELL', 'curl x'], Interval: 90e9, Retries: 3 } },
    ],
    ['healthcheck: {disable: true}', { Healthcheck: { Test: ['NONE'] } }],
    ['extra_hosts: ["a:1.2.3.4", "b:::1"]', { Hosts: ['1.2.3.4 a', '::1 b'] }],
    ['extra_hosts: ["a=[fd00::1]", "b:[::1]", "c=[1.2.3.4]"]', { Hosts: ['fd00::1 a', '::1 b', '1.2.3.4 c'] }],
    ['extra_hosts: {a: "[fd00::1]"}', { Hosts: ['fd00::1 a'] }],
    ['extra_hosts: {a: 1.2.3.4}', { Hosts: ['1.2.3.4 a'] }],
    [
      'ulimits: {nproc: 5, nofile: {soft: 1, hard: 2}, core: }',
      {
        Ulimits: [
          { Name: 'nofile', Hard: 2, Soft: 1 },
          { Name: 'nproc', Hard: 5, Soft: 5 },
        ],
      },
    ],
    ['sysctls: {net.core.somaxconn: 1024}', { Sysctls: { 'net.core.somaxconn': '1024' } }],
    [
      'dns: 8.8.8.8\ndns_search: [a.b]\ndns_opt: [ndots:2]',
      { DNSConfig: { Nameservers: ['8.8.8.8'], Search: ['a.b'], Options: ['ndots:2'] } },
    ],
    ['stop_grace_period: 1m\nstop_signal: SIGINT', { StopGracePeriod: 60e9, StopSignal: 'SIGINT' }],
    [
      'tty: true\nstdin_open: true\nread_only: true\ninit: true',
      { TTY: true, OpenStdin: true, ReadOnly: true, Init: true },
    ],
    ['cap_add: [net_admin]\ncap_drop: [ALL]', { CapabilityAdd: ['CAP_NET_ADMIN'], CapabilityDrop: ['ALL'] }],
    ['volumes: ["/anon"]', { Mounts: [{ Type: 'volume', Target: '/anon' }] }],
    [
      'volumes: ["./a:/b:ro,rslave"]',
      {
        Mounts: [
          { Type: 'bind', Target: '/b', ReadOnly: true, Source: '/base/a', BindOptions: { Propagation: 'rslave' } },
        ],
      },
    ],
    [
      'volumes: [{type: tmpfs, target: /t, tmpfs: {size: 9}}]',
      { Mounts: [{ Type: 'tmpfs', Target: '/t', TmpfsOptions: { SizeBytes: 9 } }] },
    ],
  ])('%s', (body, expected) => expect(container(body)).toMatchObject(expected));

  test('x-exclusive becomes a label', () => {
    expect(web('x-exclusive: true')?.Labels).toMatchObject({ 'tscluster.exclusive': 'true' });
  });

  test('x-sticky says whether tasks return to their volume; other keys with x- are free', () => {
    expect(web('x-sticky: false\nx-other: [1]')?.Labels).toMatchObject({ 'tscluster.sticky': 'false' });
    expect(() => web('x-sticky: perhaps')).toThrow('services.web.x-sticky must be a boolean, not "perhaps"');
  });

  test('the failover delay, the drain delay and the progress deadline have keys', () => {
    expect(web('x-failover-delay: 10m\nx-drain-delay: 5s\nx-progress-deadline: 0')?.Labels).toMatchObject({
      'tscluster.failover-delay': '10m',
      'tscluster.drain-delay': '5s',
      'tscluster.update.progress-deadline': '0',
    });
    expect(() => web('x-failover-delay: soon')).toThrow('x-failover-delay');
    expect(() => web('x-drain-delay: 2m')).toThrow('at most 60s');
  });

  test('named volumes belong to the stack, external ones do not', () => {
    const volumes =
      'volumes:\n  data: {driver: local, driver_opts: {type: nfs, device: "nas:/d"}, labels: {a: b}}\n  ext: {external: true}\n  named: {name: nn}';
    expect(container('volumes: ["data:/d:nocopy", "ext:/e", "named:/n"]', volumes)?.Mounts).toEqual([
      {
        Type: 'volume',
        Target: '/d',
        Source: 'st_data',
        VolumeOptions: {
          NoCopy: true,
          Labels: { a: 'b', 'com.docker.stack.namespace': 'st' },
          DriverConfig: { Name: 'local', Options: { type: 'nfs', device: 'nas:/d' } },
        },
      },
      { Type: 'volume', Target: '/e', Source: 'ext' },
      { Type: 'volume', Target: '/n', Source: 'nn', VolumeOptions: { Labels: { 'com.docker.stack.namespace': 'st' } } },
    ]);
  });

  const keys = ['', 'x-backup: live', 'x-one-node: true'];
  test.each([...keys, ...keys.map((key) => `external: true, ${key}`)])(
    'a mount of a volume with {%s} keeps its own options',
    (entry) => {
      const mount = '{type: volume, source: data, target: /d, volume: {nocopy: true, subpath: rows}}';
      expect(container(`volumes: [${mount}]`, `volumes:\n  data: {${entry}}`)?.Mounts).toMatchObject([
        { VolumeOptions: { NoCopy: true, Subpath: 'rows' } },
      ]);
    },
  );

  test.each([
    [
      'ports: ["8080:80", 90]',
      [
        { Protocol: 'tcp', TargetPort: 90, PublishMode: 'ingress' },
        { Protocol: 'tcp', TargetPort: 80, PublishedPort: 8080, PublishMode: 'ingress' },
      ],
    ],
    [
      'ports: [{target: 80, published: 8081, mode: host}]',
      [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 8081, PublishMode: 'host' }],
    ],
    [
      'ports: ["127.0.0.1:53:53/udp", {target: 80, published: 80, host_ip: 192.0.2.1, source: masquerade}]',
      [
        { Protocol: 'udp', TargetPort: 53, PublishedPort: 53, PublishMode: 'ingress', HostIP: '127.0.0.1' },
        {
          Protocol: 'tcp',
          TargetPort: 80,
          PublishedPort: 80,
          PublishMode: 'ingress',
          HostIP: '192.0.2.1',
          Source: 'masquerade',
        },
      ],
    ],
  ])('%s', (body, ports) => expect(web(body)?.EndpointSpec?.Ports).toEqual(ports));

  test('deploy', () => {
    const spec = web(
      [
        'deploy:',
        '  replicas: 2',
        '  endpoint_mode: dnsrr',
        '  labels: {l: m}',
        '  update_config: {delay: 10s, order: start-first}',
        '  restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3, window: 2m}',
        '  placement: {constraints: [node.role==manager], preferences: [{spread: node.labels.z}], max_replicas_per_node: 1}',
        '  resources: {limits: {cpus: "0.5", memory: 50M, pids: 5}, reservations: {memory: 20M}}',
      ].join('\n'),
    );
    expect(spec).toMatchObject({
      Labels: { l: 'm' },
      Mode: { Replicated: { Replicas: 2 } },
      UpdateConfig: { Parallelism: 1, Delay: 10e9, Order: 'start-first' },
      EndpointSpec: { Mode: 'dnsrr' },
      TaskTemplate: {
        RestartPolicy: { Condition: 'on-failure', Delay: 5e9, MaxAttempts: 3, Window: 120e9 },
        Placement: {
          Constraints: ['node.role==manager'],
          Preferences: [{ Spread: { SpreadDescriptor: 'node.labels.z' } }],
          MaxReplicas: 1,
        },
        Resources: {
          Limits: { NanoCPUs: 5e8, MemoryBytes: 50 * 2 ** 20, Pids: 5 },
          Reservations: { MemoryBytes: 20 * 2 ** 20 },
        },
      },
    });
  });

  test.each([
    ['restart: always', { Condition: 'any' }],
    ['restart: on-failure:4', { Condition: 'on-failure', MaxAttempts: 4 }],
    ['restart: always\ndeploy: {restart_policy: {condition: none}}', { Condition: 'none' }],
    ['restart: "no"', { Condition: 'none' }],
  ])('%s', (body, policy) => expect(web(body)?.TaskTemplate.RestartPolicy).toEqual(policy));

  test('the restart condition "constructor" is refused like any unknown one', () => {
    expect(() => web('deploy: {restart_policy: {condition: constructor}}')).toThrow('invalid RestartCondition');
  });

  test.each([
    ['', { Condition: 'on-failure' }],
    [', deploy: {restart_policy: {max_attempts: 3}}', { Condition: 'on-failure', MaxAttempts: 3 }],
    [', restart: "no"', { Condition: 'none' }],
    [', restart: always', { Condition: 'any' }],
    [', deploy: {restart_policy: {condition: any}}', { Condition: 'any' }],
  ])('that others wait for until it is complete runs once, if nothing else is said: %j', (own, policy) => {
    const after = 'depends_on: {migrate: {condition: service_completed_successfully}}';
    const plan = convert(`services: {migrate: {image: x${own}}, web: {image: x, ${after}}}`);
    expect(plan.services.map(({ spec }) => spec.TaskTemplate.RestartPolicy)).toEqual([policy, undefined]);
  });

  test('jobs count completions', () => {
    expect(web('deploy: {mode: replicated-job, replicas: 3}')?.Mode).toEqual({
      ReplicatedJob: { MaxConcurrent: 3, TotalCompletions: 3 },
    });
    expect(web('deploy: {mode: global}')?.Mode).toEqual({ Global: {} });
  });
});

describe('secrets, configs, networks', () => {
  test('files become base64, references keep their own name as target', () => {
    const plan = convert(
      'services: {web: {image: x, secrets: [{source: pw, target: /abs, mode: 0400, uid: "5"}], configs: [c, e]}}\nsecrets: {pw: {file: ./pw}}\nconfigs: {c: {file: c, name: c_v1}, e: {external: true}}',
      { files: { pw: 'hush', c: 'conf' } },
    );
    expect(plan.secrets).toEqual([{ Name: 'st_pw', Labels: { 'com.docker.stack.namespace': 'st' }, Data: 'aHVzaA==' }]);
    expect(plan.configs).toEqual([{ Name: 'c_v1', Labels: { 'com.docker.stack.namespace': 'st' }, Data: 'Y29uZg==' }]);
    expect(plan.services[0]?.spec.TaskTemplate.ContainerSpec).toMatchObject({
      Secrets: [{ SecretName: 'st_pw', SecretID: '', File: { Name: '/abs', UID: '5', GID: '0', Mode: 0o400 } }],
      Configs: [{ ConfigName: 'c_v1', File: { Name: 'c', Mode: 0o444 } }, { ConfigName: 'e' }],
    });
  });

  test('networks that services name are made, the default one for those that name none', () => {
    const plan = convert(
      'services: {a: {image: x, networks: {n: {aliases: [q]}, e: }}, b: {image: y}}\nnetworks: {n: {attachable: true}, e: {external: true}, unused: }',
    );
    expect(plan.networks.map((network) => [network.Name, network.Driver, network.Attachable])).toEqual([
      ['st_default', 'overlay', false],
      ['st_n', 'overlay', true],
    ]);
    expect(plan.externalNetworks).toEqual(['e']);
    expect(plan.services.map(({ spec }) => spec.TaskTemplate.Networks)).toEqual([
      [
        { Target: 'e', Aliases: ['a'] },
        { Target: 'st_n', Aliases: ['q', 'a'] },
      ],
      [{ Target: 'st_default', Aliases: ['b'] }],
    ]);
  });

  test('the default network can be declared, and be another one', () => {
    const declared = convert('services: {b: {image: y}}\nnetworks: {default: {internal: true}}');
    expect(declared.networks).toMatchObject([{ Name: 'st_default', Internal: true }]);
    const external = convert('services: {b: {image: y}}\nnetworks: {default: {external: true, name: shared}}');
    expect([external.networks, external.externalNetworks]).toEqual([[], ['shared']]);
    expect(external.services[0]?.spec.TaskTemplate.Networks).toEqual([{ Target: 'shared', Aliases: ['b'] }]);
  });

  test('everything about a network is carried over', () => {
    const text = `services: {a: {image: x, networks: [n]}}
networks:
  n:
    name: own
    driver: macvlan
    driver_opts: {parent: eth0, mtu: 1400}
    enable_ipv6: true
    labels: [l=m]
    ipam:
      options: {a: b}
      config:
        - {subnet: 10.9.0.0/24, ip_range: 10.9.0.128/25, gateway: 10.9.0.1, aux_addresses: {printer: 10.9.0.200}}
        - {subnet: "fd00:9::/64"}
`;
    expect(convert(text).networks).toEqual([
      {
        Name: 'own',
        Driver: 'macvlan',
        Options: { parent: 'eth0', mtu: '1400' },
        Labels: { l: 'm', 'com.docker.stack.namespace': 'st' },
        Internal: false,
        Attachable: false,
        EnableIPv6: true,
        IPAM: {
          Driver: '',
          Options: { a: 'b' },
          Config: [
            {
              Subnet: '10.9.0.0/24',
              IPRange: '10.9.0.128/25',
              Gateway: '10.9.0.1',
              AuxiliaryAddresses: { printer: '10.9.0.200' },
            },
            { Subnet: 'fd00:9::/64' },
          ],
        },
      },
    ]);
  });

  test('the host’s own network, by mode or as an external one, has no aliases and is not made', () => {
    const mode = convert('services: {a: {image: x, network_mode: host}}');
    expect([mode.networks, mode.services[0]?.spec.TaskTemplate.Networks]).toEqual([[], [{ Target: 'host' }]]);
    const named = convert('services: {a: {image: x, networks: [h]}}\nnetworks: {h: {external: true, name: host}}');
    expect([named.networks, named.services[0]?.spec.TaskTemplate.Networks]).toEqual([[], [{ Target: 'host' }]]);
  });
});

describe('several files', () => {
  test('later ones win, maps merge, lists append, ports and volumes merge by key', () => {
    const plan = convert(
      'services: {web: {image: a, command: [x, y], environment: {A: 1, B: 2}, ports: ["80:80", "90:90"], cap_add: [KILL], deploy: {replicas: 1, labels: {l: "1"}}}}',
      {
        more: [
          'services: {web: {image: b, command: [z], environment: [B=3], ports: ["80:81"], cap_add: [CHOWN], deploy: {labels: {m: "2"}}}, extra: {image: c}}',
        ],
      },
    );
    expect(plan.services.map(({ key }) => key)).toEqual(['extra', 'web']);
    expect(plan.services[1]?.spec).toMatchObject({
      Labels: { l: '1', m: '2' },
      Mode: { Replicated: { Replicas: 1 } },
      EndpointSpec: {
        Ports: [
          { TargetPort: 81, PublishedPort: 80 },
          { TargetPort: 90, PublishedPort: 90 },
        ],
      },
      TaskTemplate: {
        ContainerSpec: { Image: 'b', Args: ['z'], Env: ['A=1', 'B=3'], CapabilityAdd: ['CAP_CHOWN', 'CAP_KILL'] },
      },
    });
  });

  test('!reset takes away what earlier files say, !override puts something else there', () => {
    const base =
      'services: {a: {image: x, ports: ["80:80"], environment: {A: 1, B: 2}, labels: {l: m}, command: [c], cap_add: [KILL]}}';
    const over =
      'services: {a: {ports: !override ["81:81"], environment: {A: !reset null}, labels: !reset , command: !reset [], cap_add: !override [CHOWN]}}';
    const spec = convert(base, { more: [over] }).services[0]?.spec;
    expect(spec?.EndpointSpec?.Ports).toMatchObject([{ PublishedPort: 81 }]);
    expect(spec?.TaskTemplate.ContainerSpec).toEqual({
      Image: 'x',
      Labels: { 'com.docker.stack.namespace': 'st' },
      Env: ['B=2'],
      CapabilityAdd: ['CAP_CHOWN'],
    });
  });
});

describe('what is wrong is named', () => {
  test.each([
    ['services:\n  web: [', 'stack.yml: invalid YAML: '],
    ['services:\n  web:\n    image: "x\n    tty: true', 'invalid YAML: Missing closing "quote at line 4, column 14'],
    ['# nothing', 'the file is empty'],
    ['- a', 'Top-level object must be a mapping'],
    ['a: &a [*a]', 'the alias *a contains itself'],
    ['services: {a: {image: x, imaginary: 1}}', 'services.a.imaginary: Additional property imaginary is not allowed'],
    ['imaginary: {}', 'stack.yml:1: imaginary: Additional property imaginary is not allowed'],
    ['services: {a: {image: [x]}}', 'services.a.image must be a string, not a list'],
    ['services: {a: {image: x, ports: [{target: web}]}}', 'services.a.ports.0.target must be an integer, not "web"'],
    ['services: {a: {image: x, ports: [{target: 80}, "x:y"]}}', 'services.a.ports.1: invalid containerPort'],
    [
      'services:\n  a:\n    image: x\n    healthcheck:\n      interval: 1d',
      'stack.yml:5: services.a.healthcheck.interval: time: invalid duration "1d"',
    ],
    [
      'services: {a: {image: x, depends_on: {b: {condition: ready}}}}',
      'services.a.depends_on.b.condition: "ready" is none',
    ],
    ['services: {a: {image: x, pre_start: [{command: [m]}]}}', 'services.a.pre_start is not supported: Make each step'],
    ['{services: {a: {image: x}}, jobs: {m: {image: x}}}', 'jobs is not supported: Move each job to `services`'],
    ['services: {a: {image: x, volumes_from: [b]}}', 'services.a.volumes_from is not supported: Define the volume'],
    ['services: {a: {environment: {A: b}}}', 'services.a: no image specified'],
    ['services: {a: {image: x, isolation: hyperv}}', 'services.a: invalid isolation (hyperv)'],
    ['services: {a: {image: x, volumes: ["nv:/x"]}}', 'services.a: undefined volume "nv"'],
    ['services: {a: {image: x, volumes: ["/a:/b:/x"]}}', 'services.a.volumes.0: invalid spec: /a:/b:/x'],
    ['services: {a: {image: x, secrets: [s]}}', 'services.a: undefined secret "s"'],
    ['services: {a: {image: x, networks: [n]}}', 'services.a.networks: undefined network "n"'],
    ['services: {a: {image: x, restart: never}}', 'services.a: unknown restart policy: never'],
    ['services: {a: {image: x, ports: ["eth0:80:80"]}}', 'invalid host_ip (eth0): value must be an IP address'],
    ['services: {a: {image: x, network_mode: "service:b"}}', 'services.a.network_mode: "service:b" is not supported'],
    ['services: {a: {image: "${X:?give X}"}}', 'services.a.image: required variable X is missing a value: give X'],
    [
      'services: {a: {image: x, deploy: {mode: global, replicas: 2}}}',
      'replicas can only be used with replicated or replicated-job mode',
    ],
    ['secrets: {s: {}}', 'secrets.s: needs one of: file, content, environment, driver, external'],
    ['configs: {c: {environment: GONE}}', 'configs.c: the variable GONE is not set'],
  ])('%j', (text, message) => {
    expect(() => convert(text)).toThrow(message);
  });

  test.each(['[*0, *0, *0, *0, *0, *0, *0, *0]', '{<<: [*0], k: {<<: *0}, l: {<<: *0}, m: {<<: *0}}'])(
    'a file that unfolds to gigabytes: %s',
    (repeated) => {
      const level = (_: unknown, at: number) => `x-${at + 1}: &${at + 1} ${repeated.replaceAll('*0', `*${at}`)}`;
      const lines = ['x-0: &0 {z: 1}', ...Array.from({ length: 30 }, level)];
      expect(() => parse(lines.join('\n'))).toThrow('its aliases expand to too much text');
    },
  );
});

test('the rendered file reads back as itself', () => {
  const { file } = parse(
    'services: {b: {image: x, ports: ["80:80"], configs: [c]}, a: {image: y}}\nconfigs: {c: {file: c}}',
  );
  const text = renderStack(file, { interpolated: true });
  expect(text.indexOf('a:')).toBeLessThan(text.indexOf('b:'));
  expect(parse(text).file).toEqual(file);
});
