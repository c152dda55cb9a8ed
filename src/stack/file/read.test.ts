import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { loadStack, planStack, renderStack } from '../index.ts';

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'stack-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

type Files = Readonly<Record<string, string | Buffer>>;

/** Reads `stack.yml`, or the files that are named, among these. */
async function load(
  files: Files,
  { env = {}, names = ['stack.yml'] }: { env?: Record<string, string>; names?: string[] } = {},
) {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
  return loadStack({ files: names, cwd: directory, environment: env, readStdin: async () => Buffer.from('') });
}

async function plan(files: string | Files, options: Parameters<typeof load>[1] = {}) {
  const loaded = await load(typeof files === 'string' ? { 'stack.yml': files } : files, options);
  const { services, ...rest } = await planStack('st', loaded);
  const specs = Object.fromEntries(services.map(({ key, spec }) => [key, spec]));
  const a = specs['a'];
  return {
    ...rest,
    specs,
    a,
    task: a?.TaskTemplate,
    container: a?.TaskTemplate.ContainerSpec,
    warnings: loaded.notices.map(({ text }) => text),
  };
}

describe('what Docker takes', () => {
  test('log limits and a tag', async () => {
    const { task } = await plan(
      'services: { a: { image: busybox, logging: { driver: json-file, options: { max-size: 10m, max-file: "3", tag: "{{.Name}}" } } } }',
    );
    expect(task?.LogDriver).toEqual({
      Name: 'json-file',
      Options: { 'max-size': '10m', 'max-file': '3', tag: '{{.Name}}' },
    });
  });

  test('every capability but one', async () => {
    const { container } = await plan('services: { a: { image: busybox, cap_add: [ALL], cap_drop: [NET_RAW] } }');
    expect(container).toMatchObject({ CapabilityAdd: ['ALL'], CapabilityDrop: ['CAP_NET_RAW'] });
  });

  test('numbers in string fields keep their spelling', async () => {
    const { container } = await plan(
      'services: { a: { image: busybox, environment: { ID: 123456789012345678, V: 3.10, UMASK: 022, ON: True }, labels: { guild: 987654321098765432 } } }',
    );
    expect(container?.Env).toEqual(['ID=123456789012345678', 'ON=True', 'UMASK=022', 'V=3.10']);
    expect(container?.Labels).toMatchObject({ guild: '987654321098765432' });
  });

  test('defaults that sixty services share by nested anchors', async () => {
    const services = Array.from({ length: 60 }, (_, at) => `  s${at}: { <<: *d, image: busybox }`);
    const { specs } = await plan(`x-r: &r { condition: any }
x-p: &p { restart_policy: *r }
x-l: &l { driver: json-file }
x-d: &d { logging: *l, deploy: *p }
services:
${services.join('\n')}`);
    expect(Object.keys(specs)).toHaveLength(60);
    expect(specs['s59']?.TaskTemplate).toMatchObject({
      RestartPolicy: { Condition: 'any' },
      LogDriver: { Name: 'json-file' },
    });
  });

  test('options of volumes that mean something to SELinux, macOS or single hosts', async () => {
    const { container, warnings } = await plan(`
services: { a: { image: busybox, volumes: ["/etc:/x:ro,z", "data:/y:cached", { type: bind, source: /srv/new, target: /z, bind: { create_host_path: true, selinux: z } }] } }
volumes: { data: }`);
    expect(container?.Mounts).toMatchObject([
      { Type: 'bind', Source: '/etc', ReadOnly: true },
      { Type: 'volume', Source: 'st_data' },
      { Type: 'bind', Source: '/srv/new', BindOptions: { CreateMountpoint: true } },
    ]);
    expect(warnings).toEqual(['Ignoring unsupported options: volumes.bind.selinux']);
  });

  test('an x- key that is a slip for one of tscluster gets a note, and others do not', async () => {
    const { warnings } = await plan(
      'services: { a: { image: busybox, x-notes: 1, x-rules: 1, x-count: 1, x-exlcusive: true } }',
    );
    expect(warnings).toEqual([
      'stack.yml:1: services.a: x-exlcusive has no effect here: write "x-exclusive:" directly under the service',
    ]);
  });

  test('a Windows path is a path, which no node has', async () => {
    const mounts = (volume: string) =>
      plan(`services: { a: { image: busybox, volumes: [${volume}] } }\nvolumes: { d: }`);
    for (const [volume, path] of [
      ["'C:\\data:/data:ro'", 'C:\\data'],
      ["'d:/x:/x'", 'd:/x'],
      ["{ type: bind, source: 'C:\\y', target: /y }", 'C:\\y'],
    ] as const) {
      await expect(mounts(volume)).rejects.toThrow(`"bind": invalid mount path: '${path}' mount path must be absolute`);
    }
    const { container } = await mounts('"d:/z"');
    expect(container?.Mounts).toMatchObject([{ Type: 'volume', Source: 'st_d', Target: '/z' }]);
  });

  test('volumes on a file server', async () => {
    const { container } = await plan(`
services: { a: { image: busybox, volumes: ["data:/data"] } }
volumes: { data: { driver_opts: { type: nfs, o: "addr=192.0.2.10,rw,nfsvers=4", device: ":/srv" } } }`);
    const Options = { type: 'nfs', o: 'addr=192.0.2.10,rw,nfsvers=4', device: ':/srv' };
    expect(container?.Mounts).toMatchObject([{ Source: 'st_data', VolumeOptions: { DriverConfig: { Options } } }]);
  });

  test('ports of a service on the host’s network, which are not published', async () => {
    const { a, task, networks, warnings } = await plan(
      'services: { a: { image: busybox, network_mode: host, ports: ["8088:80"] } }',
    );
    expect([a?.EndpointSpec, task?.Networks, networks]).toEqual([{}, [{ Target: 'host' }], []]);
    expect(warnings).toEqual(['stack.yml:1: services.a: ports are not published by a service on the network "host"']);
  });

  test('ports of a service on the external network host: as with network_mode', async () => {
    const networks = 'networks: { outside: { external: true, name: host } }';
    const own = '["8088:80", { target: 90, published: 90, mode: host }]';
    const { a, task, warnings } = await plan(
      `services: { a: { image: busybox, networks: [outside], ports: ${own} } }\n${networks}`,
    );
    expect(a?.EndpointSpec?.Ports).toMatchObject([{ TargetPort: 90, PublishMode: 'host' }]);
    expect(task?.Networks).toEqual([{ Target: 'host' }]);
    expect(warnings).toEqual(['stack.yml:1: services.a: ports are not published by a service on the network "host"']);
  });

  test.each(['bridge', 'default'])(
    'network_mode %s: services of the stack find each other all the same',
    async (mode) => {
      const { task, warnings } = await plan(
        `services: { a: { image: busybox, network_mode: ${mode} }, b: { image: busybox } }`,
      );
      expect(task?.Networks).toEqual([{ Target: 'st_default', Aliases: ['a'] }]);
      expect(warnings).toEqual([
        `stack.yml:1: services.a: network_mode "${mode}" has no meaning in a cluster: the service is on the stack's default network`,
      ]);
    },
  );

  test('networks that are named win over network_mode', async () => {
    const { task } = await plan(
      'services: { a: { image: busybox, network_mode: host, networks: [n] } }\nnetworks: { n: }',
    );
    expect(task?.Networks).toEqual([{ Target: 'st_n', Aliases: ['a'] }]);
  });

  test('several ports to one', async () => {
    const { a } = await plan('services: { a: { image: busybox, ports: ["8000-8002:80"] } }');
    expect(a?.EndpointSpec?.Ports?.map((port) => [port.PublishedPort, port.TargetPort])).toEqual([
      [8000, 80],
      [8001, 80],
      [8002, 80],
    ]);
  });

  test('lines in brackets and quotes that begin anywhere', async () => {
    const { container } = await plan(`services:
  a:
    image: x
    command: [
 "a", 'b
c',
"d"
]
    entrypoint: "e
  f"`);
    expect(container).toMatchObject({ Args: ['a', 'b c', 'd'], Command: ['e', 'f'] });
  });

  test('a mark at the end; of several documents the first, with a warning', async () => {
    expect((await plan('services: { a: { image: busybox } }\n---\n')).warnings).toEqual([]);
    const { specs, warnings } = await plan(
      'services: { a: { image: busybox } }\n---\nservices: { b: { image: busybox } }',
    );
    expect([Object.keys(specs), warnings]).toEqual([
      ['a'],
      ['Only the first of the documents that --- separates is read'],
    ]);
  });
});

describe('what people write beyond that', () => {
  test('groups, privileges, memory as files', async () => {
    const { container, warnings } = await plan(
      'services: { a: { image: busybox, group_add: [video, "1001", 5], security_opt: ["no-new-privileges:true", "seccomp:unconfined"], tmpfs: ["/run", "/t:size=1m,mode=1770,exec"], shm_size: 1g } }',
    );
    expect(container).toMatchObject({
      Groups: ['video', '1001', '5'],
      Privileges: { NoNewPrivileges: true, Seccomp: { Mode: 'unconfined' } },
      Mounts: [
        { Type: 'tmpfs', Target: '/run' },
        { Type: 'tmpfs', Target: '/t', TmpfsOptions: { SizeBytes: 2 ** 20, Mode: 0o1770, Options: [['exec']] } },
        { Type: 'tmpfs', Target: '/dev/shm', TmpfsOptions: { SizeBytes: 2 ** 30 } },
      ],
    });
    expect(warnings).toEqual([]);
  });

  test('devices and other parts of the host, which a node gives when its owner allowed it', async () => {
    const { a, warnings } = await plan(`services:
  a:
    image: busybox
    privileged: true
    pid: host
    devices: ["/dev/dri:/dev/dri", { source: /dev/ttyUSB0, target: /dev/tty9, permissions: rw }]
    device_cgroup_rules: ["c 188:* rwm"]
    security_opt: ["label:disable"]`);
    expect(a?.Labels).toMatchObject({
      'tscluster.devices': '/dev/dri:/dev/dri,/dev/ttyUSB0:/dev/tty9:rw',
      'tscluster.device-cgroup-rules': 'c 188:* rwm',
      'tscluster.privileged': 'true',
      'tscluster.pid': 'host',
    });
    expect(warnings).toEqual([
      'stack.yml:8: services.a: security_opt has no effect here: label:disable',
      'stack.yml:6: services.a: it runs only on nodes whose daemon has --allow device,privileged,pid',
    ]);
    await expect(plan('services: { a: { image: x, devices: [/etc/passwd] } }')).rejects.toThrow(
      'invalid device specification: "/etc/passwd": use /dev/NAME[:PATH][:rwm]',
    );
  });

  test.each([
    [
      'ports: ["0.0.0.0:8630:80", "[::]:8630:80"]',
      /a.ports: duplicate .* tcp\/8630 .* IPv4 only.* "8630:80\/tcp" once/,
    ],
    ['ports: ["8000-8002:8000-8002", "127.0.0.1:8001:80"]', /a.ports: duplicate .* tcp\/8001 .* Remove one/],
    ['ports: ["10000-20000:10000-20000/udp"]', /10001, at most 2768.*network_mode: host/],
    ['volumes: ["d:/d"]', /size limit .*: remove the option "size"/],
  ])('the refusal of %s says what to do', async (keys, message) => {
    const text = `services: { a: { image: x, ${keys} } }\nvolumes: { d: { driver_opts: { size: 1 } } }`;
    await expect(plan(text)).rejects.toThrow(message);
  });

  test("a range that is too wide to publish may stay in the file on the host's network", async () => {
    const { a } = await plan(
      'services: { a: { image: x, network_mode: host, ports: ["10000-20000:10000-20000/udp"] } }',
    );
    expect(a.EndpointSpec).toEqual({});
  });

  test('an extra_hosts entry without an address is skipped with a warning', async () => {
    const { a, warnings } = await plan('services: { a: { image: x, extra_hosts: [nas, "db:10.0.0.1", ""] } }');
    expect(a?.TaskTemplate?.ContainerSpec?.Hosts).toEqual(['10.0.0.1 db']);
    expect(warnings).toEqual([
      'stack.yml:1: services.a: extra_hosts entry "nas" is ignored: use host:ip',
      'stack.yml:1: services.a: extra_hosts entry "" is ignored: use host:ip',
    ]);
  });

  test.each([
    ['gpus: 2', 2, []],
    [
      'deploy: { resources: { reservations: { devices: [{ driver: nvidia, count: 3, capabilities: [gpu] }] } } }',
      3,
      [],
    ],
    [
      'gpus: [{ device_ids: ["0", "3"] }]',
      2,
      ['stack.yml:4: services.a: device_ids: any GPUs of that number are given'],
    ],
  ])('GPUs are counted: %s', async (line, Value, expected) => {
    const { task, warnings } = await plan(`services:\n  a:\n    image: busybox\n    ${line}`);
    expect(task?.Resources?.Reservations?.GenericResources).toEqual([{ DiscreteResourceSpec: { Kind: 'GPU', Value } }]);
    expect(warnings).toEqual(expected);
  });

  test.each([
    'gpus: all',
    'gpus: [{ count: -1 }]',
    'deploy: { resources: { reservations: { devices: [{ count: all, capabilities: [gpu] }] } } }',
    'deploy: { resources: { reservations: { devices: [{ capabilities: [gpu] }] } } }',
  ])('all GPUs of the node are shared: %s', async (line) => {
    const { a, task } = await plan(`services:\n  a:\n    image: busybox\n    devices: [/dev/dri]\n    ${line}`);
    expect(a?.Labels['tscluster.devices']).toBe('/dev/dri,nvidia.com/gpu=all');
    expect(task?.Resources?.Reservations?.GenericResources ?? []).toEqual([]);
  });

  test('limits beside deploy, numbers without quotes and in quotes, sections without content', async () => {
    const { a, task } = await plan(`name: shop
services:
  a:
    image: busybox
    labels:
    environment:
    deploy: { replicas: "2", restart_policy: { condition: unless-stopped }, resources: { limits: { cpus: 0.5 } } }
    mem_limit: 64m
    cpus: 2
    platform: linux/arm64
    pull_policy: always
    ports: [{ target: "80", published: "8080" }]
networks:
volumes:`);
    expect(a).toMatchObject({
      Mode: { Replicated: { Replicas: 2 } },
      EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] },
    });
    expect(task).toMatchObject({
      RestartPolicy: { Condition: 'any' },
      Resources: { Limits: { NanoCPUs: 5e8, MemoryBytes: 64 * 2 ** 20 } },
      Placement: { Constraints: ['node.platform.os==linux', 'node.platform.arch==arm64'] },
    });
  });

  test('networks of one host reach all hosts', async () => {
    const text =
      'services: { a: { image: x, networks: [n] } }\nnetworks: { n: { driver: bridge, driver_opts: { com.docker.network.bridge.name: br0 } } }';
    const { networks, warnings } = await plan(text);
    expect(networks).toMatchObject([{ Name: 'st_n', Driver: 'overlay', Options: {} }]);
    expect(warnings).toEqual([
      'stack.yml:2: networks.n: a bridge network exists on one host only, so an overlay network is created, without these driver_opts',
    ]);
  });

  test('configs by content, secrets by variable', async () => {
    const text = 'configs: { c: { content: "port=${PORT}" } }\nsecrets: { s: { environment: PW } }';
    const { configs, secrets } = await plan(text, { env: { PORT: '80', PW: 'hush' } });
    const data = [...configs, ...secrets].map((entry) => Buffer.from(entry.Data ?? '', 'base64').toString());
    expect(data).toEqual(['port=80', 'hush']);
  });

  test('depends_on: conditions are the cluster’s to keep; a list has no effect, as in Docker’s stacks', async () => {
    const text = `services:
  a: { image: busybox, depends_on: { b: { condition: service_healthy }, c: , off: } }
  b: { image: busybox }
  c: { image: busybox, depends_on: [b] }
  off: { image: busybox, profiles: [x] }`;
    const { specs, warnings } = await plan(text);
    expect(specs['a']?.Labels).toMatchObject({ 'tscluster.depends-on': 'st_b=service_healthy,st_c=service_started' });
    expect(specs['c']?.Labels).not.toHaveProperty('tscluster.depends-on');
    expect(warnings).toEqual([expect.stringContaining('it starts without off, whose profile is not active')]);
    const circle = 'services: { a: { image: x, depends_on: { b: } }, b: { image: x, depends_on: { a: } } }';
    await expect(plan(circle)).rejects.toThrow(
      'stack.yml:1: services.a.depends_on: it waits for a service that waits for it',
    );
  });

  test('services whose profile is off are left out', async () => {
    const text = 'services: { a: { image: busybox }, b: { image: busybox, profiles: [debug] } }';
    expect(Object.keys((await plan(text)).specs)).toEqual(['a']);
    expect(Object.keys((await plan(text, { env: { COMPOSE_PROFILES: 'x,debug' } })).specs)).toEqual(['a', 'b']);
  });

  test('variables from .env beside the file, unless the command has its own', async () => {
    const dotenv = `# tags
export TAG=1.2 # the last one
QUOTED="a b\\n"
RAW='$TAG'
BOTH=\${TAG}-$QUOTED
OWN=file
PASSWORD=a$$
`;
    const text =
      'services: { a: { image: "x:$TAG", environment: { Q: $QUOTED, R: $RAW, B: $BOTH, O: $OWN, P: $PASSWORD, TAG: , OWN: "", RAW: "" } } }';
    const { container } = await plan(
      { 'app/.env': dotenv, 'app/stack.yml': text },
      { names: ['app/stack.yml'], env: { OWN: 'shell' } },
    );
    expect(container?.Image).toBe('x:1.2');
    expect(container?.Env).toEqual(['B=1.2-a b\n', 'O=shell', 'OWN=', 'P=a$', 'Q=a b\n', 'R=$TAG', 'RAW=', 'TAG=1.2']);
  });

  test('extends: a service of this file or of another, whose paths are its own', async () => {
    const { container } = await plan({
      'stack.yml':
        'services: { a: { extends: { file: common/base.yml, service: web }, environment: { B: 2 } }, b: { extends: a, image: y } }',
      'common/base.yml':
        'services: { root: { image: x, volumes: ["./d:/d"] }, web: { extends: root, environment: { A: 1, B: 1 } } }',
    });
    expect(container).toMatchObject({
      Image: 'x',
      Env: ['A=1', 'B=2'],
      Mounts: [{ Source: join(directory, 'common/d') }],
    });
    await expect(plan('services: { a: { extends: b }, b: { extends: a } }')).rejects.toThrow('extends itself');
    await expect(plan('services: { a: { extends: gone } }')).rejects.toThrow('gone of stack.yml, which does not exist');
  });

  test('include: whole files, each with its own .env', async () => {
    const files = {
      'stack.yml': 'include: [db/stack.yml]\nservices: { a: { image: "x:${TAG:-1}" } }',
      'db/stack.yml': 'services: { db: { image: "pg:$TAG", volumes: ["./d:/d"] } }\nnetworks: { back: }',
      'db/.env': 'TAG=17',
    };
    const { specs } = await plan(files);
    expect(specs['a']?.TaskTemplate.ContainerSpec.Image).toBe('x:1');
    expect(specs['db']?.TaskTemplate.ContainerSpec).toMatchObject({
      Image: 'pg:17',
      Mounts: [{ Source: join(directory, 'db/d') }],
    });
    await expect(plan({ 'stack.yml': 'include: [stack.yml]' })).rejects.toThrow('includes itself');
  });

  test('env_file: several, some of which need not be there', async () => {
    const text =
      'services: { a: { image: x, env_file: [one, { path: gone, required: false }], environment: { B: 2 } } }';
    const { container } = await plan(
      { 'stack.yml': text, one: 'A=1\nB=1\nUNSET\nSHELL_HAS' },
      { env: { SHELL_HAS: 'it' } },
    );
    expect(container?.Env).toEqual(['A=1', 'B=2', 'SHELL_HAS=it']);
    await expect(plan('services: { a: { image: x, env_file: missing } }')).rejects.toThrow('missing: no such file');
  });
});

test('what config prints is the same stack on a machine with nothing of this one', async () => {
  const files = {
    'stack.yml':
      'services: { a: { image: "x:$TAG", env_file: one, environment: [FROM_SHELL, "PRICE=$$5"], ports: ["8080:80"], depends_on: [b] }, b: { image: y } }',
    one: 'A=$$x',
  };
  const env = { TAG: '3', FROM_SHELL: 'here' };
  const text = renderStack((await load(files, { env })).file, { interpolated: true });
  const [here, there] = [await plan(files, { env }), await plan(text)];
  expect(there.specs).toEqual(here.specs);
  expect(here.container?.Env).toEqual(['A=$x', 'FROM_SHELL=here', 'PRICE=$5']);
});

test('an error after several files were merged names the one it is in', async () => {
  const files = {
    'one.yml': 'services:\n  a:\n    image: x',
    'two.yml': 'services:\n  b:\n    image: x\n  a:\n    secrets: [gone]',
  };
  await expect(plan(files, { names: ['one.yml', 'two.yml'] })).rejects.toThrow(
    'two.yml:4: services.a: undefined secret "gone"',
  );
});

test('a file that Windows has saved', async () => {
  const text = 'services:\r\n  a:\r\n    image: x\r\n';
  const utf16 = Buffer.concat([Buffer.from([0xff, 0xfe]), Buffer.from(text, 'utf16le')]);
  expect((await plan({ 'stack.yml': utf16 })).container?.Image).toBe('x');
  expect((await plan(`\uFEFF${text}`)).container?.Image).toBe('x');
});
