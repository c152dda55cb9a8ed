/** Real builders and registry clients on a laptop, against a manager with real containers. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, page, running } from './cluster.ts';
import { type Host, Hosts } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { Laptop } from './laptop.ts';

let hosts: Hosts;
let manager: Host;
let laptop: Laptop;

const api = '10.202.40.1:2376';
const certs = `etc-docker/certs.d/${api}`;
const remote = 'tscluster --context ~/laptop.tar';
const lacks = (name: string) => findProgram(name === 'docker' ? 'dockerd' : name) === undefined;
const digestOf = async (name: string) =>
  (await manager.ok(['image', 'ls', '--filter', `reference=${name}`, '--format', '{{.Digest}}'])).trim();

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'bda', network: '10.202.40', count: 1 });
  await serveLocalImages(hosts);
  manager = hosts.host(1);
  await manager.start(['--api-addr', '0.0.0.0:2376']);
  await manager.ok(['init', '--data-path', 'plain']);
  await manager.ok(beCalm);
  laptop = await Laptop.up(hosts);
  if (!lacks('docker')) await laptop.startDocker();
  await laptop.ok(`tscluster access create laptop && mkdir -p ${certs} && cd ${certs} &&
    tar -xf ~/laptop.tar --strip-components 2 tls/docker &&
    mv ca.pem ca.crt && mv cert.pem client.cert && mv key.pem client.key`);
});
afterAll(() => hosts?.down());

const dockerfile = `FROM docker.io/library/busybox AS site
ARG WORD
RUN mkdir /www && echo "$WORD" > /word
HEALTHCHECK --interval=1s CMD touch /checked
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-h", "/www"]
COPY index.html /www/
FROM site
RUN false
`;

const composeFile = (port: number) => `services:
  web:
    build: { context: site, dockerfile: Site, target: site, args: [WORD] }
    ports: [{ mode: host, target: 80, published: ${port} }]
    deploy: { update_config: { monitor: 100ms } }
`;

for (const [at, builder] of ['buildah', 'docker', ...(isAll ? ['podman'] : [])].entries()) {
  test.skipIf(lacks(builder))(`--build with ${builder} sends only new layers, and restarts only for them`, async () => {
    const [port, service] = [8080 + at, `${builder}_web`];
    const write = (name: string, text: string) => laptop.write({ [`${builder}/${name}`]: text });
    const deploy = `cd ${builder} && ${remote} stack deploy --build --builder ${builder} ${builder}`;
    const taskId = async () => (await running(manager, service)).map(({ id }) => id).join();
    write('compose.yaml', composeFile(port));
    write('.env', `WORD=${builder}`);
    write('site/Site', dockerfile);
    write('site/index.html', 'first');
    await laptop.ok(deploy);
    expect(await page(manager.address, port)).toBe('first');
    expect(await manager.ok(['exec', `${service}.1`, 'cat', '/word'])).toBe(`${builder}\n`);
    expect(await manager.ok(['exec', `${service}.1`, 'ls', '/'])).toContain('checked');
    const first = await taskId();

    expect(await laptop.ok(deploy)).toContain('Pushed 0 of 3 layers');
    write('site/Site', 'FROM scratch AS site\nCOPY missing /');
    expect(await laptop.run(deploy)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('nothing was deployed'),
    });
    expect(await taskId()).toBe(first);

    write('site/Site', dockerfile);
    write('site/index.html', 'second');
    expect(await laptop.ok(deploy)).toContain('Pushed 1 of 3 layers');
    expect(await page(manager.address, port)).toBe('second');
    await manager.ok(['service', 'rm', service]);
  });
}

for (const builder of isAll ? ['buildah', 'docker'] : ['buildah']) {
  test.skipIf(lacks(builder))(
    `an image of ${builder} with an env file is not pushed, unless only its build reads it`,
    async () => {
      const name = `env-${builder}`;
      const from = 'FROM docker.io/library/busybox';
      const deploy = `cd ${name} && ${remote} stack deploy -d --build --builder ${builder} ${name}`;
      laptop.write({
        [`${name}/compose.yaml`]: 'services: { web: { build: ., scale: 0 } }',
        [`${name}/.env`]: 'PW=plum\n',
        [`${name}/Dockerfile`]: `${from}\nCOPY . /www`,
      });
      expect(await laptop.run(deploy)).toMatchObject({
        code: 1,
        stderr: expect.stringContaining('as /www/.env: give web the key "env_file: .env"'),
      });
      expect(await digestOf(`${name}/web`)).toBe('');
      laptop.write({
        [`${name}/Dockerfile`]: `${from} AS first\nCOPY . /www\n${from}\nCOPY --from=first /www/compose.yaml /`,
      });
      await laptop.ok(deploy);
      laptop.write({ [`${name}/Dockerfile`]: `${from}\nCOPY . /www`, [`${name}/.dockerignore`]: '.env' });
      await laptop.ok(deploy);
      expect(await digestOf(`${name}/web`)).not.toBe('');
    },
  );
}

test('an index of two platforms runs, and a secret reaches only the build', async () => {
  laptop.write({
    'two/Dockerfile': 'FROM scratch\nCOPY busybox /\nCMD ["/busybox", "sleep", "1000"]',
    'two/Secret': 'FROM docker.io/library/busybox\nRUN --mount=type=secret,id=token grep -q hunter2 /run/secrets/token',
    'two/compose.yaml': `services:
      both: { build: { platforms: [linux/amd64, linux/arm64] }, deploy: { update_config: { monitor: 100ms } } }
      secret: { build: { dockerfile: Secret, secrets: [token] }, scale: 0 }\nsecrets: { token: { environment: TOKEN } }`,
    'two/.env': 'TOKEN=hunter2',
  });
  await laptop.ok(`cd two && cp ${findProgram('busybox')} . && tscluster stack deploy --build --builder buildah two`);
  expect(await running(manager, 'two_both')).toHaveLength(1);
  expect(await manager.ok(['service', 'inspect', 'two_both'])).toMatch(/"amd64".*"arm64"/s);
  expect(await manager.ok(['secret', 'ls', '-q'])).toBe('');
});

test('an image that is built on another one of the stack has its newest files', async () => {
  laptop.write({
    'chain/base/Dockerfile': 'FROM docker.io/library/busybox\nCOPY word /',
    'chain/extra/note': '!',
    'chain/compose.yaml': `services:
      app:
        build:
          dockerfile_inline: "FROM parent\\nCOPY --from=extra note /\\nRUN grep -q db.test /etc/hosts"
          additional_contexts: { parent: "service:base", extra: extra }
          extra_hosts: [db.test=192.0.2.1]
          cache_from: [type=gha]
          labels: [a=b]
          shm_size: 8m
        command: sleep 1000
        stop_signal: SIGKILL
        deploy: { update_config: { monitor: 100ms } }
      base: { build: base, scale: 0 }`,
  });
  for (const word of ['one', 'two']) {
    laptop.write({ 'chain/base/word': word });
    await laptop.ok('cd chain && tscluster stack deploy --build --builder buildah chain');
    expect(await manager.ok(['exec', 'chain_app.1', 'cat', '/word', '/note'])).toBe(`${word}!`);
  }
});

describe('an image runs that came by', () => {
  const [push, load] = [`${api}/own/NAME:1`, `${remote} image load`];
  const build = (builder: string) => `${builder} build -t own/NAME:1 NAME`;
  const layout = `${build('buildah')} && buildah push own/NAME:1 oci:NAME/layout`;
  const ways = {
    'docker push': `docker build -t ${push} NAME && docker push ${push} && docker rmi ${push} && docker pull ${push}`,
    'buildah push': `${build('buildah')} && buildah push --cert-dir ${certs} own/NAME:1 ${push}`,
    'skopeo copy': `${layout} && skopeo copy --dest-cert-dir ${certs} oci:NAME/layout docker://${push}`,
    'docker save': `${build('docker')} && docker save own/NAME:1 | gzip -1 | ${load}`,
    'podman save': `${build('podman')} && podman save own/NAME:1 | ${load}`,
    'podman oci': `${build('podman')} && podman save --format oci-archive own/NAME:1 -o NAME.tar && ${load} -i NAME.tar`,
    'skopeo archive': `${layout} && skopeo copy oci:NAME/layout docker-archive:NAME.tar && ${load} -i NAME.tar --name own/NAME:1`,
  };
  for (const [way, line] of Object.entries(ways)) {
    test.skipIf(lacks(way.split(' ')[0]))(way, async () => {
      const name = way.replace(' ', '-');
      laptop.write({ [`${name}/Dockerfile`]: 'FROM docker.io/library/busybox\nCOPY way /', [`${name}/way`]: way });
      await laptop.ok(line.replaceAll('NAME', name));
      const digest = await digestOf(`own/${name}`);
      const job = ['--mode', 'replicated-job', '--restart-condition', 'none', `own/${name}:1`, 'grep', way, '/way'];
      await manager.ok(['service', 'create', '--name', name, ...job]);
      expect(await manager.ok(['service', 'inspect', name])).toContain(`"own/${name}:1@${digest}"`);
      expect(await manager.ok(['service', 'logs', '--raw', name])).toBe(`${way}\n`);
    });
  }
});

test.skipIf(lacks('docker'))('docker load reads a saved image, which then leaves with its stack', async () => {
  const limited = 'tscluster --context ~/client.tar';
  laptop.write({
    'client/Dockerfile': 'FROM docker.io/library/busybox\nCOPY word /',
    'client/word': 'handed over',
    'client/compose.yaml': `services:
      web: { build: ., command: sleep 1000, stop_signal: SIGKILL, deploy: { update_config: { monitor: 100ms } } }`,
  });
  await laptop.ok('tscluster access create client --stack client');
  await laptop.ok(`cd client && ${limited} stack deploy --build --builder buildah client`);
  const refused = await laptop.run(`${limited} image save client/web`);
  expect(refused).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining('Only full access') });
  for (const name of ['client/web', 'two/both'])
    expect(await laptop.ok(`${remote} image save ${name} | docker load`)).toContain(`Loaded image: ${name}:latest`);
  const copy = 'docker cp $(docker create --network none client/web true):/word - | tar -xO';
  expect(await laptop.ok(copy)).toBe('handed over');

  expect(await laptop.ok(`${limited} stack rm --volumes client`)).not.toContain('WARNING');
  expect(await manager.ok(['image', 'ls'])).not.toContain('client/');
});

test('read-only access is told that it may neither push nor save', async () => {
  const line = 'tscluster access create --read-only screen && tscluster --context ./screen.tar image load';
  expect(await laptop.run(line)).toMatchObject({ code: 1, stderr: expect.stringContaining('is read-only') });
  const saving = await laptop.run('tscluster --context ./screen.tar image save two/both');
  expect(saving).toMatchObject({ code: 1, stdout: '', stderr: expect.stringContaining('is read-only') });
});
