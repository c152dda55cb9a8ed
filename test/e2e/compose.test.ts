/** One folder, which the hosts cannot see, under `stack deploy` and under Docker Compose. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { composeProgram } from '../support/compose.ts';
import { beCalm, formCluster } from './cluster.ts';
import { Hosts, tscluster } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { Laptop } from './laptop.ts';

let hosts: Hosts;
let laptop: Laptop;

const compose = findProgram('dockerd') && composeProgram();

const files = {
  '.env': 'COMPOSE_FILE=compose.yaml:prod.yaml\nWORD="two words"',
  'prod.yaml': 'services: { web.app: { environment: { APP_STAGE: prod } } }',
  'compose.yaml': `name: shop
x-common: &common
  image: shop/base
  networks: [shop.net]
  stop_signal: SIGKILL
  x-drain-delay: 0s
  deploy: { update_config: { monitor: 100ms } }
services:
  web.app:
    <<: *common
    entrypoint: []
    command: sleep 2000
    links: ["db:database"]
    env_file: app.env
    environment: { APP_PROJECT: $COMPOSE_PROJECT_NAME, APP_STAGE: dev }
    volumes:
      - ./site:/seen/site
      - ./nginx.conf:/seen/site/nginx.conf
      - ./data:/seen/site/uploads
      - ./empty:/seen/empty:ro
  db:
    <<: *common
    build: .
    container_name: my-db
    command: []
    volumes: ["./init.sql:/seen/init.sql", "./data:/seen/data:ro"]
  plain:
    <<: *common
    entrypoint: []
    user: "1000"
    volumes: ["./key:/seen/key:ro"]
networks: { shop.net: }
`,
  Dockerfile: 'FROM docker.io/library/busybox\nENTRYPOINT ["env", "APP_ENTRYPOINT=1"]\nCMD ["sleep", "1000"]',
  'app.env': "APP_WORD=${WORD}\nAPP_QUOTED='a $b'",
  'nginx.conf': 'first\n',
  'init.sql': 'SELECT 1;\r\n',
  empty: '',
  key: 'private\n',
  'site/bin/run': '#!/bin/sh\necho ran',
  [`site/größe ${'long'.repeat(30)}.png`]: Buffer.from([137, 0, 255]),
};

const look = `find /seen | sort | while read -r f; do stat -c "%N %A" "$f"; test ! -f "$f" || md5sum "$f"; done
xargs -0 -n1 </proc/1/cmdline; xargs -0 -n1 </proc/1/environ | grep ^APP_ | sort`;
const names = 'for n in web.app db my-db database; do nslookup -type=a $n. | grep ^Name; done';

/** The folder is at `hidden` for this command alone. */
function inFolder(command: string): Promise<string> {
  const cli = `${process.execPath} ${tscluster}`;
  return laptop.ok(`unshare --mount sh -c 'mount --bind shop hidden && cd hidden && ${cli} ${command}'`);
}

const deploy = () => inFolder('stack deploy --build --builder buildah');
const exec = (service: string, script: string) => hosts.host(1).ok(['exec', `shop_${service}.1`, 'sh', '-c', script]);

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'cpo', network: '10.202.177', count: 2 });
  await serveLocalImages(hosts);
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
  laptop = await Laptop.up(hosts);
  for (const [name, content] of Object.entries(files)) laptop.write({ [`shop/${name}`]: content });
  await laptop.ok(`mkdir hidden && cd shop && chmod 750 site/bin/run && ln -s bin/run site/start &&
    chmod 600 key && chown 1000 key && git init -q && git add .`);
  await deploy();
});
afterAll(() => hosts?.down());

test.skipIf(!compose)(
  'the containers see the same files, names, environment and command as under Compose',
  async () => {
    await laptop.startDocker();
    await laptop.ok('cp -a shop local && DOCKER_BUILDKIT=0 docker build -t shop/base local');
    try {
      await laptop.ok(`cd local && ${compose} up --detach --no-build`);
      for (const [service, script] of Object.entries({ 'web.app': `${look}; ${names}`, db: look, plain: look })) {
        const theirs = await laptop.run(`cd local && ${compose} exec -T ${service} sh -c '${script}' </dev/null`);
        expect(theirs).toMatchObject({ code: 0, stdout: expect.stringContaining('sleep') });
        expect(await exec(service.replace('.', '-'), script)).toBe(theirs.stdout);
      }
    } finally {
      await laptop.run(`cd local && ${compose} down`);
      await laptop.stopDocker();
    }
  },
);

test('uploaded files can be run and read by their user, but not written', async () => {
  expect(await exec('web-app', '/seen/site/start')).toBe('ran\n');
  expect(await exec('plain', 'cat /seen/key')).toBe('private\n');
  for (const name of ['new', 'nginx.conf'])
    await expect(exec('web-app', `echo >/seen/site/${name}`)).rejects.toThrow('Read-only');
});

test('a changed file arrives, a rollback returns it, and the data outlives the stack', async () => {
  await exec('web-app', 'echo kept >/seen/site/uploads/a');
  laptop.write({ 'shop/nginx.conf': 'second\n' });
  await deploy();
  expect(await exec('web-app', 'cat /seen/site/nginx.conf')).toBe('second\n');
  await inFolder('stack rollback shop');
  expect(await exec('web-app', 'cat /seen/site/nginx.conf')).toBe('first\n');

  await inFolder('stack rm --detach=false shop');
  laptop.write({ 'shop/data/a': 'of the laptop\n' });
  await deploy();
  expect(await exec('db', 'cat /seen/data/a')).toBe('kept\n');
});

test('a folder that the hosts have is bound', async () => {
  const plan = await laptop.ok('cd shop && tscluster stack deploy --dry-run other');
  expect(plan).toContain(`bind of ${laptop.dir}/shop/data, since the path is on`);
});

test("a task sees the later of two mounts at one place, and its check reaches it by the service's name", async () => {
  const write = (volumes: string) =>
    laptop.write({
      'twice.yaml': `services:
  api:
    image: shop/base
    command: httpd -f -h /etc
    stop_signal: SIGKILL
    environment: { URL: "http://api/hostname" }
    healthcheck: { test: wget -qO- $$URL, interval: 1s }
    deploy: { update_config: { monitor: 100ms } }
    volumes: ${volumes}
volumes: { dev: {}, prod: {} }`,
    });
  write('["prod:/data", "dev:/data/", "dev:/same"]');
  await laptop.ok('tscluster stack deploy --wait -f twice.yaml shop');
  expect(await exec('api', 'echo written >/data/a && cat /same/a')).toBe('written\n');
  write('["prod:/data"]');
  expect(await laptop.run('tscluster stack deploy -f twice.yaml shop')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Its tasks see volume "shop_dev"'),
  });
});

test('a service gives up an empty volume, but one with a file only with the flag', async () => {
  const swap = (volume: string, flags = '') => {
    const app = {
      image: 'shop/base',
      stop_signal: 'SIGKILL',
      volumes: [`${volume}:/data`],
      deploy: { update_config: { monitor: '100ms' } },
    };
    laptop.write({ 'swap.yaml': JSON.stringify({ services: { app }, volumes: { [volume]: {} } }) });
    return laptop.run(`tscluster stack deploy ${flags} -f swap.yaml swap`);
  };
  for (const volume of ['one', 'two']) expect(await swap(volume)).toMatchObject({ code: 0 });
  await hosts.host(1).ok(['exec', 'swap_app.1', 'touch', '/data/a']);
  expect(await swap('one')).toMatchObject({ code: 1, stderr: expect.stringContaining('--leave-volume swap_two') });
  expect(await swap('one', '--leave-volume swap_two')).toMatchObject({ code: 0 });
});
