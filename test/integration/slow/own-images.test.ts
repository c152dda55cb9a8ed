/** Own images on `tscluster dev`. A script stands in for the builder. */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { contextArchive } from '../../../src/cli/endpoint/docker-context.ts';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { ImagesClient } from '../../../src/client/images/images.ts';
import { type Client, createClient } from '../../../src/client/index.ts';
import { configOf, hexOf, savedFiles, tarOf } from '../../../src/client/testing/archives.ts';
import { createCalls } from '../../../src/dashboard/calls.ts';
import { lists } from '../../../src/dashboard/lists.ts';
import { ClusterError } from '../../../src/lib/errors.ts';
import { realClock, realRandom } from '../../../src/lib/real.ts';
import { manifestTypes } from '../../../src/model/images/manifest.ts';
import { beCalm } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';

let dev: DevHosts;
let dir: string;

const [own, foreign] = process.arch === 'x64' ? ['amd64', 'arm64'] : ['arm64', 'amd64'];
const docker = `#!/bin/sh
cd "\${0%/bin/*}"
case "$*" in
  version*) if [ -n "$DOCKER_HOST" ] || [ "\${DOCKER_CONTEXT:-$SAVED_CONTEXT}" = cluster ]; then echo '{"Platform":{"Name":"tscluster"}}'; fi ;;
  *--help) echo --load --provenance ;;
  build*) echo "$DOCKER_HOST$DOCKER_CONTEXT $*" >>calls
    for word; do case $word in --platform=*) arch=\${word##*/} ;; esac; done
    cp "$word/$arch.tar" built ;;
  save*) cat built ;;
esac`;

const write = (name: string, content: string | Buffer) => writeFileSync(join(dir, name), content, { mode: 0o755 });
const prepare = (layers: string[], arch = own) => write(`${arch}.tar`, tarOf(savedFiles(['x:1'], layers, arch)));
const compose = (services: object) => write('compose.yaml', JSON.stringify({ services }));
const web = { build: '.', deploy: { update_config: { monitor: '10ms' } } };

function cli(line: string, { env = {}, ...world } = {}) {
  const base = { PATH: `${dir}/bin:${process.env['PATH']}`, TSCLUSTER_HOST: `unix://${dev.hosts[0].socket}` };
  return runCommand(line.split(' '), { env: { ...base, ...env }, cwd: dir, clock: realClock, ...world });
}

async function ok(line: string, world = {}): Promise<string> {
  const { code, stdout, stderr } = await cli(line, world);
  expect(code, stderr).toBe(0);
  return (stderr + stdout).trim();
}

const failure = (pattern: RegExp) => ({ code: 1, stderr: expect.stringMatching(pattern) });
const imageOf = (service: string) => ok(`service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} ${service}`);
const state = async () => [await ok('image ls -q'), await ok('service ls -q'), await ok('network ls -q')];

const readSaved = (name: string) => execFileSync('tar', ['-xOf', join(dir, 'saved.tar'), name], { encoding: 'utf8' });

function git(line: string): string {
  const options = { cwd: dir, env: { PATH: process.env['PATH'], HOME: dir }, encoding: 'utf8' };
  return execFileSync('git', `-c user.name=test -c user.email=test@example.org ${line}`.split(' '), options);
}

const commit = () => ['add .', 'commit --allow-empty -m x', 'rev-parse HEAD'].map(git)[2].slice(0, 8);

function initGit(): void {
  write('.gitignore', 'calls\nbuilt\n*.tar');
  git('init -qb main');
}

/** A world in which the third node has another architecture. */
const mixed = {
  async createClient(endpoint) {
    const client = createClient(endpoint);
    const nodes = await client.nodes.list();
    for (const { Description } of nodes) if (Description.Hostname === 'n3') Description.Platform.Architecture = foreign;
    vi.spyOn(client.nodes, 'list').mockResolvedValue(nodes);
    return client;
  },
};

/** A world whose client `change` has altered. */
const withClient = (change: (client: Client) => unknown) => ({
  async createClient(endpoint) {
    const client = createClient(endpoint);
    change(client);
    return client;
  },
});

async function build(stack: string, layer: string, world = {}): Promise<string> {
  prepare([dir, layer]);
  await ok(`stack deploy -d --build ${stack}`, world);
  return imageOf(`${stack}_web`);
}

beforeAll(async () => {
  dev = await DevHosts.up(3);
  await dev.hosts[0].ok(beCalm);
});
afterAll(() => dev?.down());
beforeEach(() => {
  dir = mkdtempSync(join(dev.dir, 'app-'));
  mkdirSync(join(dir, 'bin'));
  write('bin/docker', docker);
  write('calls', '');
  compose({ web });
  prepare(['base', dir]);
});

describe('a private file in an image', () => {
  const secret = { services: { web: { ...web, secrets: ['key'] } }, secrets: { key: { file: 'key.txt' } } };
  const env = 'PW=plum\n';

  /** Writes the project's files, and has the builder make an image with these layers. */
  function arrange(files: Record<string, string | Buffer>, ...layers: Record<string, string | Buffer>[]): void {
    for (const [name, content] of Object.entries(files)) {
      mkdirSync(dirname(join(dir, name)), { recursive: true });
      write(name, content);
    }
    prepare(layers.map(tarOf));
  }

  const dryRun = (flags = '') => cli(`stack deploy -q --build --dry-run ${flags}private`);
  const refusal = (what: string) => ({
    code: 1,
    stderr: expect.stringContaining(`\n  ${what} is in the image private/`),
  });

  test('stops the deploy before any write, and either of the printed lines lets it pass', async () => {
    const before = await state();
    const copies = { 'www/.env': env, 'www/key.txt': 'x' };
    arrange({ 'compose.yaml': JSON.stringify(secret), '.env': env, 'key.txt': 'x' }, copies);
    const { code, stderr } = await cli('stack deploy -d --build private');
    expect(code).toBe(1);
    expect(stderr).toContain('the file of the secret "key" is in the image private/web:latest, as /www/key.txt: ');
    expect(stderr).toContain(
      `as /www/.env: give web the key "env_file: .env" if the program needs these settings, and add the line ".env" to ${dir}/.dockerignore, or add "!.env" there`,
    );
    expect(stderr).toContain('each access that may deploy can then read');
    expect(stderr).not.toContain('plum');
    expect(await state()).toEqual(before);
    arrange({ '.dockerignore': '.env\nkey.txt' }, { 'www/index.html': 'hi' });
    expect(await ok('stack deploy -q --build --dry-run private')).not.toContain('WARNING');
    arrange({ '.dockerignore': stderr.match(/(?<=or add ")[^"]+/g).join('\n') }, copies);
    expect(await ok('stack deploy -d --build private')).not.toContain('WARNING');
    await ok('stack rm private');
  });

  test.each(['.env.local', '.env.production', 'api/.env', 'ü/.env.ü'])('%s is found', async (name) => {
    arrange({ [name]: env }, { [Buffer.from(`app/${name}`).toString('latin1')]: env });
    expect(await dryRun()).toMatchObject(refusal(`the env file ${name}`));
  });

  test.each([own, foreign])('stops a build for two platforms, if only the image for %s has it', async (leaking) => {
    const before = await state();
    write('.env', env);
    for (const arch of [own, foreign]) prepare([tarOf(arch === leaking ? { 'app/.env': env } : { app: 'x' })], arch);
    expect(await cli('stack deploy -d --build private', mixed)).toMatchObject(refusal('the env file .env'));
    expect(await state()).toEqual(before);
  });

  test("so is a service's own context, an env_file, an --env-file and an access file", async () => {
    const access = contextArchive('ci', `unix://${dev.hosts[0].socket}`, { ca: 'CA', cert: 'CERT', key: 'KEY' });
    const files = { '.env': 'A=1', 'db.conf': 'B=1', settings: 'C=1', 'ci.tar': access };
    arrange(Object.fromEntries(Object.entries(files).map(([name, text]) => [`api/${name}`, text])), files);
    write(`api/${own}.tar`, readFileSync(join(dir, `${own}.tar`)));
    compose({ web: { ...web, build: 'api', env_file: 'api/db.conf' } });
    const { stderr } = await dryRun('--env-file api/settings ');
    expect(stderr.match(/(?<=is in the image .* add the line )".*" to [^,]*/g)).toEqual(
      Object.keys(files).map((name) => `"${name}" to ${dir}/api/.dockerignore`),
    );
    expect(stderr.match(/(?<="env_file: )[^"]*/g)).toEqual(['api/.env', 'api/settings']);
  });

  test('an ignore file in UTF-16 is named as the cause', async () => {
    arrange({ '.env': env, '.dockerignore': Buffer.from('\ufeff.env\r\n', 'utf16le') }, { 'app/.env': env });
    expect((await dryRun()).stderr).toContain('.dockerignore as UTF-8 with the line ".env" (its line 1 has null');
  });

  test('is found in a compressed layer, below a layer that deletes it, through a link, and in an allowed folder', async () => {
    arrange({ 'config/real': env, '.dockerignore': '*\n!config' });
    symlinkSync('config/real', join(dir, '.env'));
    prepare([gzipSync(tarOf({ '.env': env })), tarOf({ '.wh..env': '' })]);
    expect(await dryRun()).toMatchObject(refusal('the env file .env'));
  });

  test.each([
    ['that was not copied', { '.env': env }, { 'app/main.js': 'PW=pear\n' }],
    ['whose name has other content', { '.env': env }, { 'app/.env': 'PW=pear\n' }],
    ['that equals its copied template', { '.env': env, '.env.example': env }, { '.env.example': env }],
    ['that is empty', { '.env': '' }, { '.env': '' }],
    ['with only a newline', { '.env': '\n' }, { '.env': '\n' }],
    ['with only a comment', { '.env': ' # PW=plum\n' }, { '.env': ' # PW=plum\n' }],
    ['of a library', { 'node_modules/a/.env': env }, { 'node_modules/a/.env': env }],
    ['that is a folder', { '.env/pyvenv.cfg': env }, { '.env/pyvenv.cfg': env }],
    ...['!/.env', '!.env*', '!**/.env'].map((rule) => [
      `after ${rule}`,
      { '.env': env, '.dockerignore': rule },
      { '.env': env },
    ]),
  ])('an env file %s passes in silence', async (_, files, layer) => {
    arrange(files, layer);
    expect(await ok('stack deploy -q --build --dry-run private')).not.toContain('WARNING');
  });

  test('an env file passes once git tracks it', async () => {
    arrange({ '.env': env }, { '.env': env });
    initGit();
    expect(await dryRun()).toMatchObject(refusal('the env file .env'));
    commit();
    expect(await dryRun()).toMatchObject({ code: 0 });
  });

  test("a copy under another name only gets a warning, since a base image's file may be equal", async () => {
    const files = { 'compose.yaml': JSON.stringify(secret), 'key.txt': 'localhost\n', '.env.production': env };
    arrange(files, { 'etc/hostname': 'localhost\n' }, { 'app/.env': env });
    expect((await ok('stack deploy -q --build --dry-run private')).match(/^WARNING.*/gm)).toEqual([
      expect.stringContaining('the file of the secret "key" is in a build\'s context'),
      expect.stringContaining('the env file .env.production is in the image private/web:latest, as /app/.env'),
    ]);
  });
});

describe('stack deploy', () => {
  test('--build waits; again it sends and restarts nothing; after a change only the new layer', async () => {
    expect(await ok('stack deploy --build shop')).toContain('Pushed 2 of 2 layers');
    expect(await ok('stack services --format {{.Replicas}} shop')).toBe('1/1');
    const [image, tasks] = [await imageOf('shop_web'), await ok('stack ps -q shop')];
    expect(image).toMatch(/^shop\/web:latest@sha256:/);
    expect(await ok('stack deploy --build shop')).toContain('Pushed 0 of 2 layers');
    expect(await ok('stack ps -q shop')).toBe(tasks);
    prepare(['base', 'changed']);
    expect(await ok('stack deploy --build --resolve-image changed shop')).toContain('Pushed 1 of 2 layers');
    expect(await imageOf('shop_web')).not.toBe(image);
    expect(await cli('image rm shop/web')).toMatchObject(failure(/in use by service shop_web/));
  });

  test('a failed build, no builder, a refused stack and a dry run change nothing', async () => {
    const before = await state();
    compose({ web: { ...web, deploy: { placement: { constraints: ['nonsense'] } } } });
    expect(await cli('stack deploy --build bad')).toMatchObject(failure(/constraint/));
    expect(readFileSync(join(dir, 'calls'), 'utf8')).toBe('');
    compose({ web, second: { build: 'missing' } });
    expect(await cli('stack deploy -q --build bad')).toMatchObject(failure(/cannot build bad\/second.*No such file/s));
    const none = failure(/docker: not installed\s+podman: not installed\s+buildah: not installed/);
    expect(await cli('stack deploy --build bad', { env: { PATH: dir } })).toMatchObject(none);
    compose({ web });
    expect(await ok('stack deploy --build --dry-run bad')).toContain('bad_web');
    expect(await state()).toEqual(before);
  });

  test('without --build, a service without `image` keeps what it runs, and a new one is refused', async () => {
    expect(await cli('stack deploy kept')).toMatchObject(failure(/compose.yaml:1: services.web.*--build/));
    await ok('stack deploy --build kept');
    const [image, tasks] = [await imageOf('kept_web'), await ok('stack ps -q kept')];
    prepare(['other']);
    await ok(`image load -i ${own}.tar --name kept/web`);
    await ok('stack deploy --detach=false kept');
    expect([await imageOf('kept_web'), await ok('stack ps -q kept')]).toEqual([image, tasks]);
  });

  test("a build and a diff read no other stack's image", async () => {
    await build('stranger', 'strange');
    await build('narrow', 'first');
    const spy = vi.spyOn(ImagesClient.prototype, 'listOnManagers');
    onTestFinished(() => spy.mockRestore());
    const listRead = async () => (await Promise.all(spy.mock.results.map(({ value }) => value))).flat();
    await build('narrow', 'second');
    compose({ web, other: { ...web, image: 'narrow/web' } });
    await cli('stack diff narrow');
    expect(new Set((await listRead()).flatMap(({ names }) => names))).toEqual(new Set(['narrow/web:latest']));
  });

  test('without --build, a stack that was removed starts on its last build, unless that is gone too', async () => {
    const image = await build('again', 'first');
    await ok('stack rm --detach=false again');
    expect(await ok('stack deploy --detach=false again')).toContain('again_web takes the last build of again/web');
    expect(await imageOf('again_web')).toBe(image);
    await ok('stack rm --detach=false again');
    await ok('image rm again/web');
    expect(await cli('stack deploy -d again')).toMatchObject(failure(/has no image yet/));
  });

  test('--build joins the platforms of the eligible nodes, and a foreign one mentions emulation', async () => {
    compose({ web, few: { build: '.', deploy: { placement: { constraints: ['node.hostname!=n3'] } } } });
    expect(await cli('stack deploy --build mixed', mixed)).toMatchObject(
      failure(/If the cause is "exec format error".* needs emulation/),
    );
    write(`${foreign}.tar`, readFileSync(join(dir, `${own}.tar`)));
    expect(await cli('stack deploy --build mixed', mixed)).toMatchObject(failure(/the builder made an image for/));
    prepare(['foreign'], foreign);
    await ok('stack deploy -d --build mixed', mixed);
    const platforms = async (name: string) => (await ok(`service inspect ${name}`)).match(/a..64(?=")/g);
    expect([await platforms('mixed_web'), await platforms('mixed_few')]).toEqual([['amd64', 'arm64'], [own]]);
  });

  test('--build takes no name of a registry, and asks the default Docker if the current one is a cluster', async () => {
    compose({ web: { ...web, image: 'registry.example:5000/web:1' } });
    await ok('stack deploy --build hosted', {
      env: { SAVED_CONTEXT: 'cluster', DOCKER_HOST: `unix://${dev.hosts[0].socket}` },
    });
    expect(readFileSync(join(dir, 'calls'), 'utf8')).toMatch(/^default build --load --provenance=false /);
    expect(await imageOf('hosted_web')).toMatch(/^registry.example:5000\/web:1@sha256:/);
    await ok('service create -d --name unpinned registry.example:5000/web:1');
    expect(await imageOf('unpinned')).toBe('registry.example:5000/web:1');
  });

  test("--build uses Docker's saved context while DOCKER_HOST names the cluster", async () => {
    compose({ web });
    await ok('stack deploy --build --dry-run saved', { env: { DOCKER_HOST: `unix://${dev.hosts[0].socket}` } });
    expect(readFileSync(join(dir, 'calls'), 'utf8')).toMatch(/^ build /);
  });

  test('--build works through ssh://', async () => {
    write('bin/ssh', '#!/bin/sh\nfor last; do :; done; exec sh -c "$last"');
    vi.stubEnv('PATH', `${dir}/bin:${process.env['PATH']}`);
    onTestFinished(() => void vi.unstubAllEnvs());
    prepare(['far'.repeat(1_000_000)]);
    const line = `-H ssh://host.invalid${dev.hosts[1].socket} stack deploy --build far`;
    expect(await ok(line)).toContain('Pushed 1 of 1 layers (3MB)');
  });
});

describe('what runs is what was meant', () => {
  test('a rolled-back build returns only by the printed command, or when it is pushed again', async () => {
    compose({ web: { ...web, image: 'notes' }, worker: { image: 'notes' } });
    const [good, bad] = [await build('notes', 'good'), await build('notes', 'bad')];
    await ok('stack rollback -d --to 1 notes');
    for (let at = 0; at < 11; at++) await ok(`service update -d --label-add at=${at} notes_web`);
    const said = await ok('stack deploy -d notes');
    expect([await imageOf('notes_web'), await imageOf('notes_worker')]).toEqual([good, good]);
    await ok(`${/run: tscluster (.* notes_web)/.exec(said)[1].replaceAll("'", '')} -d`);
    await ok('stack deploy -d notes');
    expect([await imageOf('notes_web'), await imageOf('notes_worker')]).toEqual([bad, good]);
    await ok(`image load -i ${own}.tar --name notes`);
    expect(await ok('stack deploy -d notes')).not.toContain('WARNING');
    expect(await imageOf('notes_worker')).toBe(bad);
  });

  test('a tag that was never built is refused, unless the file names its registry or the service runs it', async () => {
    const name = (image: string) => compose({ web: { ...web, image } });
    name('typo/app:hub');
    await ok('stack deploy -d typo');
    name('typo/app:c1');
    const built = await build('typo-trial', 'c1');
    name('typo/app:hub');
    await ok('stack deploy -d typo');
    name('typo/app:c2');
    for (const flag of ['-d', '--dry-run', '--resolve-image never'])
      expect(await cli(`stack deploy ${flag} typo`)).toMatchObject(
        failure(/services.web names typo\/app:c2, but the cluster has only builds with other tags/),
      );
    expect(await imageOf('typo_web')).toMatch(/^typo\/app:hub/);
    expect(await cli('stack diff typo')).toMatchObject({ code: 1, stdout: expect.stringContaining('typo/app:c2') });
    name('docker.io/typo/app:c2');
    await ok('stack deploy -d typo');
    name('typo/app:c1');
    await ok('stack deploy -d typo');
    expect(await imageOf('typo_web')).toBe(built);
  });

  test('no registry is asked for a tag that was never built, and its refusal stands alone', async () => {
    const name = (image: string) => compose({ web: { ...web, image }, cache: { image: 'redis' } });
    name('alone/app:c1');
    await build('alone-trial', 'c1');
    name('alone/app:c2');
    const asked: string[] = [];
    const offline = withClient(({ images }) => {
      images.distribution = async (image) => {
        asked.push(image);
        throw new ClusterError('unavailable', 'no route');
      };
    });
    expect(await cli('stack deploy alone', offline)).toMatchObject(
      failure(/^Not building .*\nError: .*with other tags.*\n$/),
    );
    expect(asked).toEqual([]);
    expect(await cli('stack diff alone', offline)).toMatchObject({
      code: 1,
      stderr: expect.not.stringContaining('c2'),
    });
    expect(asked).toEqual(['redis:latest']);
  });

  test('a build under a tag of its own goes to production, until that tag moves', async () => {
    for (const tag of ['c1', 'c2']) {
      compose({ web: { ...web, image: `acme/app:${tag}` } });
      const tested = await build('trial', tag);
      expect(await ok('stack deploy -d real')).not.toContain('WARNING');
      expect(await imageOf('real_web')).toBe(tested);
    }
    await build('trial', 'other');
    expect(await cli('stack deploy -d real')).toMatchObject(failure(/is unchanged, .* for the stack trial\./));
  });

  test('a commit that CI builds again is promoted again under its tag', async () => {
    initGit();
    write('.git/info/exclude', 'compose.yaml');
    compose({ web: { ...web, image: `rerun/app:${commit()}` } });
    for (const run of ['first', 'second']) {
      const tested = await build('rerun-trial', run);
      await ok('stack deploy -d rerun');
      expect(await imageOf('rerun_web')).toBe(tested);
    }
  });

  test("a preview's build stays out of production, also after the preview is removed", async () => {
    const site = { ...web, image: 'site' };
    compose({ web: site });
    const [released] = [await build('main', 'released'), await build('preview', 'draft')];
    await ok('stack rm --detach=false preview');
    for (const keys of [{}, { build: undefined }]) {
      compose({ web: { ...site, ...keys, environment: { A: '1' } } });
      expect(await cli('stack deploy -d main')).toMatchObject(failure(/is unchanged, .* for the stack preview\./));
    }
    compose({ web: { ...site, pull_policy: 'never' }, worker: { image: 'site' } });
    await ok('stack deploy -d main');
    expect([await imageOf('main_web'), await imageOf('main_worker')]).toEqual([released, released]);
  });

  test.each([undefined, 'never'])('a loaded image reaches a service with data, by the policy %s', async (policy) => {
    const stack = `loaded-${policy}`;
    compose({ web: { ...web, image: stack, volumes: ['/data'], pull_policy: policy } });
    const built = await build(stack, 'built');
    prepare([dir, 'loaded']);
    await ok(`image load -i ${own}.tar --name ${stack}`);
    await ok(`stack deploy -d ${stack}`);
    expect(await imageOf(`${stack}_web`)).not.toBe(built);
  });

  test("another stack's build is taken only if the file says so, and after a rollback only under a new name", async () => {
    compose({ web: { ...web, image: 'both' } });
    const [first, second] = [await build('live', 'first'), await build('staging', 'second')];
    expect(await cli('stack deploy -d live')).toMatchObject(failure(/is unchanged, .* for the stack staging\./));
    await ok('stack deploy -d --resolve-image changed live');
    expect(await imageOf('live_web')).toBe(first);
    await ok('stack deploy -d first-time');
    expect(await imageOf('first-time_web')).toBe(second);
    compose({ web: { ...web, image: 'both', pull_policy: 'always' } });
    await ok('stack deploy -d live');
    expect(await imageOf('live_web')).toBe(second);
    await ok('stack rollback -d --to 1 live');
    await build('staging', 'second');
    await ok('stack deploy -d live');
    expect(await imageOf('live_web')).toBe(first);
    await ok(`image load -i ${own}.tar --name both:2`);
    compose({ web: { ...web, image: 'both:2' } });
    await ok('stack deploy -d live');
    expect(await imageOf('live_web')).toBe(second.replace('latest', '2'));
  });

  test('the history shows the commit of each image, and a commit alone changes nothing', async () => {
    initGit();
    await build('git', 'before any commit');
    expect(await ok('service history git_web')).not.toContain('COMMIT');
    const first = commit();
    // It has to serve, or the rollback would skip it.
    prepare([dir, 'one']);
    await ok('stack deploy --build git');
    const second = commit();
    expect(await ok('stack deploy -d --build git')).toContain('0 changed');
    write('new', '');
    await build('git', 'two');
    await ok('stack rollback -d git');
    expect(await ok('service history --format {{.Revision}}={{.Commit}} git_web')).toBe(
      `4=${first}\n3=${second}-dirty\n2=${first}\n1=`,
    );
    expect(await ok('service history git_web')).toContain(`${second}-dirty`);
    expect(await ok('service history --format json git_web')).not.toContain('Commit');
    const connect = vi.fn(createClient);
    await ok('service ls', { createClient: async (endpoint) => connect(endpoint) });
    const { revisions } = await createCalls(createClient(...connect.mock.lastCall), realClock, realRandom).service({
      id: 'git_web',
    });
    expect(revisions.map((one) => one.commit)).toEqual([first, `${second}-dirty`, first, '']);
  });

  test('a deploy that promotes the image of another stack has its commit', async () => {
    compose({ web: { ...web, image: 'promoted/web:1' } });
    initGit();
    const built = commit();
    await build('tried', 'one');
    await ok('stack deploy -d live');
    await ok('stack rm tried');
    expect(await ok('stack history --format {{.Commit}} live')).toBe(built);
    expect(await ok('service inspect -f {{.TsCluster.Deployed.Commit}} live_web')).toContain(built);
    await ok('stack rm live');
  });

  test.each([
    ['TARGETARCH TARGETOS TARGETPLATFORM', []],
    ['TARGETOS TYPO', ['[Warning] one or more build args were not consumed: [TYPO]']],
  ])("podman's warning of the unused arguments %s names only the user's", async (names, warnings) => {
    const steps = `echo 'STEP 1/1: ü'; echo '[Warning] one or more build args were not consumed: [${names}]';`;
    write('bin/podman', docker.replace('build*)', `build*) ${steps}`));
    const output = await ok('stack deploy --build --builder podman --dry-run unused');
    expect(output).toContain('STEP 1/1: ü\n');
    expect(output.match(/.*Warning.*/g) ?? []).toEqual(warnings);
  });

  test("a secret's file in the context gets a warning, until the file that the builder reads has its line", async () => {
    const secrets = { key: { file: 'key.txt' }, outside: { file: '../outside.txt' } };
    for (const { file } of Object.values(secrets)) write(file, 'x');
    write('compose.yaml', JSON.stringify({ services: { web: { ...web, secrets: ['key'] } }, secrets }));
    const warnings = async () => (await ok('stack deploy --build --dry-run keys')).match(/^WARNING.*/gm);
    expect(await warnings()).toEqual([expect.stringContaining(`"key.txt" to ${dir}/.dockerignore`)]);
    expect(await ok('stack deploy --build --dry-run keys')).toMatch(/^WARNING.*key\.txt.*\nBuilding /m);
    write('.dockerignore', 'key.txt');
    expect(await warnings()).toBeNull();
    write('Dockerfile.dockerignore', '');
    expect(await warnings()).toEqual([expect.stringContaining('/Dockerfile.dockerignore')]);
  });

  test('so do the access file in use, and at the top level any access file, backup file and restic.env', async () => {
    compose({ web });
    const access = contextArchive('ci', `unix://${dev.hosts[0].socket}`, { ca: 'CA', cert: 'CERT', key: 'KEY' });
    for (const name of ['laptop.tar', 'renamed', 'bin/used.tar', 'bin/other.tar', '../outside.tar'])
      write(name, access);
    for (const name of ['restic.env', 'notes.backup', 'web.tar']) write(name, 'text\n');
    await ok('backup state');
    const findLines = async (file: string) =>
      (await ok(`--context ${file} stack deploy --build --dry-run keys`)).match(/(?<=^WARNING.*add the line ")[^"]*/gm);
    const atTop = ['laptop.tar', 'renamed', 'restic.env', 'state'];
    expect(await findLines('bin/used.tar')).toEqual(['bin/used.tar', ...atTop]);
    expect(await findLines('laptop.tar')).toEqual(atTop);
    write('.dockerignore', atTop.join('\n'));
    expect(await findLines('../outside.tar')).toBeNull();
  });
});

describe("a build under a registry's name", () => {
  const image = 'registry.example/team/notes';
  const digestOf = (content: string) => `sha256:${hexOf(content)}`;
  const registry = (answer: string | Error) =>
    withClient(({ images }) => {
      images.distribution = async () =>
        typeof answer === 'string' ? { Descriptor: { digest: digestOf(answer) } } : Promise.reject(answer);
    });
  const [empty, down] = ['not_found', 'unavailable'].map((kind) => registry(new ClusterError(kind, 'no')));
  beforeEach(() => compose({ web: { ...web, image } }));

  test.each([
    ['stale', registry('old')],
    ['empty', empty],
  ])('stays until the %s registry changes, also for a service that only names it', async (stack, unchanged) => {
    const built = await build(stack, 'today', unchanged);
    await ok(`stack diff ${stack}`, unchanged);
    compose({ web: { ...web, image, environment: { V: '2' } }, worker: { image } });
    expect(await ok(`stack deploy -d ${stack}`, unchanged)).not.toContain('WARNING');
    expect(await ok(`stack deploy -d ${stack}`, down)).toMatch(/WARNING: .* keeps the build .* cannot be asked/);
    await ok(`stack deploy -d --resolve-image never ${stack}`);
    const images = async () => [await imageOf(`${stack}_web`), await imageOf(`${stack}_worker`)];
    expect(await images()).toEqual([built, built]);
    for (const content of ['new', 'old']) {
      await ok(`stack deploy -d ${stack}`, registry(content));
      expect(new Set(await images())).toEqual(new Set([`${image}:latest@${digestOf(content)}`]));
    }
  });

  test('stops a deploy if the registry could not be asked, until the same build records it', async () => {
    const built = await build('blind', 'today', down);
    expect(await cli('stack deploy -d blind', registry('old'))).toMatchObject(failure(/Error: .* may be older/));
    compose({ web: { ...web, image }, worker: { image } });
    await ok('stack deploy -d --resolve-image changed blind', registry('old'));
    expect([await imageOf('blind_web'), await imageOf('blind_worker')]).toEqual([built, built]);
    await build('blind', 'today', registry('old'));
    await ok('stack diff blind', registry('old'));
  });

  test('gives way to an image of unknown age if the file says so', async () => {
    await build('asked', 'today', down);
    compose({ web: { ...web, image, pull_policy: 'always' } });
    await ok('stack deploy -d asked', registry('old'));
    expect(await imageOf('asked_web')).toContain(digestOf('old'));
  });

  test("is not pushed while another service's moved tag stops the deploy", async () => {
    compose({ web: { ...web, image }, wiki: { image: 'wiki', volumes: ['/data'] } });
    await build('beside', 'first', registry('old'));
    const before = await state();
    prepare([dir, 'second']);
    expect(await cli('stack deploy -d --build beside', registry('new'))).toMatchObject(failure(/new version of wiki/));
    expect(await state()).toEqual(before);
  });

  test('is not stopped by a refused login, but another image is, before the push', async () => {
    write('config.json', JSON.stringify({ auths: { 'registry.example': { auth: btoa('me:expired') } } }));
    const refusing = { ...registry(new ClusterError('permission_denied', 'denied')), env: { DOCKER_CONFIG: dir } };
    const line = 'stack deploy -d --build --with-registry-auth locked';
    await build('locked', 'first', registry('old'));
    await ok(line, refusing);
    compose({ web: { ...web, image }, db: { image: 'registry.example/team/db' } });
    await ok('stack deploy -d locked', registry('old'));
    const before = await ok('image ls -q');
    prepare([dir, 'second']);
    expect(await cli(line, refusing)).toMatchObject(failure(/locked_db runs an image of that repository/));
    expect(await ok('image ls -q')).toBe(before);
  });

  test("outlasts a rollback, is not another stack's, and gives way by the printed command", async () => {
    const [good, now] = [await build('undone', 'good', registry('older')), registry('old')];
    await build('undone', 'bad', now);
    await ok('stack rollback -d --to 1 undone');
    const said = await ok('stack deploy -d undone', now);
    expect(await imageOf('undone_web')).toBe(good);
    await ok(`${/run: tscluster (.* undone_web)/.exec(said)[1].replaceAll("'", '')} -d`);
    for (const stack of ['undone', 'apart']) {
      await ok(`stack deploy -d ${stack}`, now);
      expect(await imageOf(`${stack}_web`)).toContain(digestOf('old'));
    }
  });
});

describe('commits', () => {
  beforeEach(initGit);

  test('name a build in plans, errors and the Images page, and an ancestor gets a warning', async () => {
    const [first] = [commit(), await build('named', 'one')];
    const second = commit();
    prepare([dir, 'two']);
    const forward = await ok('stack deploy --build named');
    expect([forward.includes(`commit: ${first} -> ${second}`), forward.includes('WARNING')]).toEqual([true, false]);
    git(`reset -q --hard ${first}`);
    prepare([dir, 'one']);
    const plan = () => ok('stack deploy --build --dry-run named');
    expect(await plan()).toContain(`named_web from commit ${second} back to its ancestor ${first}`);
    for (const line of ['reflog expire --expire=now --all', 'prune']) git(line);
    expect(await plan()).toContain(`from commit ${second}, which this checkout lacks`);
    write('.git/shallow', git('rev-parse HEAD'));
    expect(await plan()).not.toContain('WARNING');
    const inspect = () => ok('service inspect -f {{.TsCluster.Deployed.Commit}} named_web');
    expect(await inspect()).toContain(second);
    expect(await ok('stack rollback named')).toContain(`as in revision 1, commit ${first}`);
    expect(await inspect()).toContain(first);
    const { stderr } = await cli('service update --timeout 1ms --update-monitor 1m named_web');
    expect(stderr).toContain(`(named/web:latest, commit ${first})`);
    const connected = vi.fn();
    await ok('service ls', withClient(connected));
    const { rows } = await lists.images(connected.mock.lastCall[0], { now: 0, measure: false });
    const versions = rows.filter(({ name }) => name.startsWith('named/web')).map(({ cells }) => cells.Version);
    expect(new Set(versions)).toEqual(new Set([`commit ${first}`, `commit ${second}`]));
  });

  test('stack diff exits with 1 if the files of a build differ from the commit that runs', async () => {
    mkdirSync(join(dir, 'site'));
    compose({ web: { ...web, image: 'stale/web' }, worker: { image: 'stale/web', deploy: web.deploy } });
    write('.dockerignore', 'README.md');
    const [first] = [commit(), await build('stale', 'one')];
    write('README.md', 'text');
    commit();
    expect(await ok('stack diff stale')).toContain('0 changed');
    write('site/index.html', 'text');
    const second = commit();
    const { code, stdout } = await cli('stack diff stale');
    const lines = `stale_worker: changed (the files of its build differ: deploy with --build)\n    commit: ${first} -> ${second}`;
    expect([code, stdout], stdout).toEqual([1, expect.stringContaining(lines)]);
    await build('stale', 'two');
    await ok('stack diff stale');
    // The builder gets this file, but the image stays the same.
    write('notes', 'text');
    commit();
    expect((await cli('stack diff stale')).code).toBe(1);
    expect(await ok('stack deploy -d --build stale')).toContain('0 changed');
    await ok('stack diff stale');
    for (const line of [`reset -q --hard ${first}`, 'reflog expire --expire=now --all', 'prune']) git(line);
    expect(await cli('stack diff stale')).toMatchObject({ code: 1, stdout: expect.stringContaining('checkout lacks') });
  });

  /** Deploys a new build. `meanwhile` runs after the deploy has begun, and before its builder. */
  function deploySlowly(stack: string, meanwhile: () => Promise<unknown>) {
    const slow = withClient(({ nodes }) => {
      vi.spyOn(nodes, 'list').mockImplementationOnce(async () => {
        await meanwhile();
        prepare([dir, 'slow']);
        return nodes.list();
      });
    });
    return cli(`stack deploy -d --build ${stack}`, slow);
  }

  async function deployCommit(stack: string, hash: string): Promise<void> {
    git(`checkout -q ${hash}`);
    await build(stack, hash);
    git('checkout -q -');
  }

  test('a deploy that is overtaken stops before the push, and says who did what', async () => {
    const [older, newer] = [commit(), commit()];
    git(`checkout -q ${older}`);
    for (const [meanwhile, deed] of [
      [() => deployCommit('race', newer), `deployed commit ${newer}`],
      [() => ok('service update -d --env-add A=1 race_web'), 'changed environment.A'],
      [() => ok('service rollback -d race_web'), 'rolled it back'],
    ]) {
      const result = await deploySlowly('race', meanwhile);
      expect(result).toMatchObject(failure(new RegExp(`race_web: socket\\S+ ${deed} `)));
      expect(result.stderr + result.stdout).not.toMatch(/Pushing|Updating/);
    }
    const duringPush = withClient(({ images }) => {
      vi.spyOn(images, 'push').mockImplementationOnce(async (...args) => {
        await ok('service update -d --env-add B=1 race_web');
        return images.push(...args);
      });
    });
    expect(await cli('stack deploy --build race', duringPush)).toMatchObject(failure(/changed environment.B/));
    await ok('stack deploy -d --build race');
  });

  test('scaling, a restart, an ancestor and a change that the file has too overtake no deploy', async () => {
    const release = (V: string, cache = {}) => {
      compose({ web, db: { image: 'db', environment: { V } }, cache: { image: 'cache', ...cache } });
      return commit();
    };
    release('1');
    await build('calm', 'first');
    const [ancestor] = [release('2'), release('3', { environment: { A: '1' } })];
    const { code, stderr } = await deploySlowly('calm', async () => {
      await deployCommit('calm', ancestor);
      for (const line of ['scale -d calm_web=2', 'restart -d calm_web', 'update -d --env-add A=1 calm_cache'])
        await ok(`service ${line}`);
    });
    expect(code, stderr).toBe(0);
  });

  test('an automatic rollback overtakes no deploy', async () => {
    compose({ web: { ...web, deploy: { update_config: { monitor: '10ms', failure_action: 'rollback' } } } });
    await ok('stack deploy --build auto');
    await ok(
      'service update -d --constraint-add node.labels.a==b --label-add tscluster.update.progress-deadline=2s auto_web',
    );
    const { code, stderr } = await deploySlowly('auto', () =>
      expect.poll(() => ok('service history auto_web')).toContain('rollback, '),
    );
    expect(code, stderr).toBe(0);
  });
});

describe('image', () => {
  test('ls on a terminal tells the build that has the tag from the one that runs', async () => {
    compose({ web: { ...web, deploy: { ...web.deploy, replicas: 3 } } });
    for (const build of ['first', 'second']) {
      prepare([`${dir} ${build}`]);
      await ok('stack deploy --build rows');
    }
    await ok('service rollback rows_web');
    let shown = '';
    const screen = { isTTY: true, columns: 80, write: (part) => (shown += part) };
    await ok('image ls -f reference=rows/web', { stdout: screen });
    const running = /sha256:(\w{12})/.exec(await imageOf('rows_web'))[1];
    expect(shown.match(/^rows\/web .*/gm), shown).toEqual([
      expect.stringMatching(/^rows\/web +latest +\w{12} +\d/),
      expect.stringMatching(new RegExp(`^rows/web +\\(was latest\\) +${running} +rows_web `)),
    ]);
    await ok('stack rm rows');
  });

  test('load names an image, ls shows its origin and copies, and rm removes it', async () => {
    write('a.tar', tarOf(savedFiles(['tool:1', 'registry.example:5000/tool:2'], [dir], own)));
    expect(await ok('image load -q -i a.tar')).toBe('Loaded image: tool:1\nLoaded image: registry.example:5000/tool:2');
    const row = () => ok('image ls -f reference=tool --format {{.Tag}},{{.Origin}},{{.Copies}}');
    expect(await row()).toMatch(/^1,pushed,[23]\/3$/);
    await expect.poll(row).toBe('1,pushed,3/3');
    expect(await ok('image rm tool:1 registry.example:5000/tool:2')).toMatch(/^Untagged: tool:1\n.*\nDeleted: sha256:/);
    expect(await ok('image ls')).not.toContain('tool');
  });

  test('save writes the tags that it is asked for, and load reads them back', async () => {
    for (const tag of ['1', '2']) {
      prepare([dir, dir, tag]);
      await ok(`image load -i ${own}.tar --name saved/web:${tag}`);
    }
    const list = () => ok('image ls -f reference=saved/web --format {{.Tag}}@{{.Digest}}');
    const before = await list();
    const [first, second] = before.split('\n').map((line) => line.split('@')[1]);
    const readTags = async (names: string) => {
      await ok(`image save -o saved.tar ${names}`);
      return JSON.parse(readSaved('manifest.json')).map(({ RepoTags }) => RepoTags);
    };
    expect(await readTags('docker.io/saved/web:1 saved/web:1')).toEqual([['saved/web:1']]);
    expect(await readTags(`${first.slice(7, 19)} saved/web:old@${second}`)).toEqual([null, ['saved/web:old']]);
    expect((await readTags('saved/web')).flat().sort()).toEqual(['saved/web:1', 'saved/web:2']);
    expect(await cli('image save -o no.tar saved/web:1 saved/web:3')).toMatchObject(failure(/No such image: .*:3/));
    expect(await cli(`image save -o no.tar saved/web saved/web:1@${second}`)).toMatchObject(failure(/two of these/));
    expect(existsSync(join(dir, 'no.tar'))).toBe(false);
    await ok('image rm saved/web:1 saved/web:2');
    await ok('image load -i saved.tar');
    expect(await list()).toBe(before);
  });

  test("save keeps all platforms, and lists this machine's for an older Docker", async () => {
    prepare([dir, 'foreign'], foreign);
    compose({ web: { ...web, build: { context: '.', platforms: [`linux/${foreign}`, `linux/${own}`] } } });
    await ok('stack deploy -d --build both');
    const image = await imageOf('both_web');
    await ok(`image save -o saved.tar ${image}`);
    expect(JSON.parse(readSaved(JSON.parse(readSaved('manifest.json'))[0].Config)).architecture).toBe(own);
    await ok('stack rm --volumes both');
    expect(await ok('image ls')).not.toContain('both/');
    await ok('image load -i saved.tar');
    expect(await ok('image ls -f reference=both/web --format {{.Digest}}')).toBe(image.split('@')[1]);
  });

  test('stack rm --volumes removes all builds of the stack, and stack rm none', async () => {
    const list = async () => (await ok('image ls --format {{.Repository}}')).match(/^gone.*/gm)?.sort();
    for (const layer of ['first', 'second']) await build('Gone-Site', layer);
    await build('gone', 'third');
    await ok('stack rm --detach=false gone');
    expect(await cli('stack rm --volumes Gone')).toMatchObject(failure(/Nothing found/));
    expect(await list()).toEqual(['gone-site/web', 'gone-site/web', 'gone/web']);
    await ok('stack rm --volumes gone');
    expect(await list()).toEqual(['gone-site/web', 'gone-site/web']);
    await ok('stack rm --volumes Gone-Site');
    expect(await list()).toBeUndefined();
    expect(await cli('stack rm --volumes gone')).toMatchObject(failure(/Nothing found/));
  });

  test('prune removes a build that has lost its name', async () => {
    for (const layer of ['first', 'second']) {
      prepare([layer]);
      await ok(`image load -i ${own}.tar --name pruned`);
    }
    expect((await ok('image prune -f')).match(/^managers: pruned@sha256:/gm)).toHaveLength(1);
    expect((await ok('image ls')).match(/pruned/g)).toHaveLength(1);
  });

  test("a pushed name wins over a registry's, and the output says so", async () => {
    await ok(`image load -i ${own}.tar --name nginx`);
    expect(await ok('service create -d --name shadow nginx')).toContain('nginx:latest that was pushed to this cluster');
    expect(await imageOf('shadow')).toMatch(/^nginx:latest@sha256:/);
  });

  test('load refuses a bad archive or name, and no name moves', async () => {
    const before = await state();
    write('unnamed.tar', tarOf(savedFiles(null, [dir])));
    write('upper.tar', tarOf(savedFiles(['good:1', 'BAD:1'], [dir])));
    write('cut.tar', tarOf(savedFiles(['good:1'], [dir])).subarray(0, -1200));
    expect(await cli('image load -i unnamed.tar')).toMatchObject(failure(/has no name.*--name/));
    expect(await cli('image load -i upper.tar')).toMatchObject(failure(/"BAD:1".*lowercase/));
    expect(await cli('image load -i cut.tar')).toMatchObject(failure(/ends in the middle/));
    expect(await cli('image load -i none.tar')).toMatchObject(failure(/none.tar: no such file/));
    expect(await cli('image load -i bin')).toMatchObject(failure(/bin: is a directory/));
    expect(await cli('image load')).toMatchObject(failure(/it is empty/));
    expect(await state()).toEqual(before);
  });
});

describe('/v2/', () => {
  const ask = (method: string, path: string, body = '', headers = {}) =>
    new Promise((resolve, reject) => {
      const asked = request({ socketPath: dev.hosts[0].socket, method, path, headers }, async (response) =>
        resolve({ ...response.headers, status: response.statusCode, body: await text(response) }),
      );
      asked.on('error', reject).end(body);
    });
  const base = '/v2/a/blobs/b';
  const begin = (query = '', body = '', headers = {}) => ask('POST', `${base}/blobs/uploads/${query}`, body, headers);
  const digestOf = (content: string) => `sha256:${hexOf(content)}`;
  const refusal = (status: number, code: string) => ({ status, body: expect.stringContaining(`[{"code":"${code}"`) });

  test('a blob arrives in ordered parts, and is read from any offset', async () => {
    const blob = `${base}/blobs/${digestOf('abcdef')}`;
    expect(await ask('GET', blob)).toMatchObject(refusal(404, 'BLOB_UNKNOWN'));
    const { location } = await begin(`?mount=${digestOf('abcdef')}&from=other`);
    expect(await ask('PATCH', location, 'abc', { 'content-range': '0-2' })).toMatchObject({
      status: 202,
      range: '0-2',
    });
    expect(await ask('PATCH', location, 'f', { 'content-range': '5-5' })).toMatchObject({ status: 416 });
    expect(await ask('GET', location)).toMatchObject({ status: 204, range: '0-2' });
    expect(await ask('PUT', `${location}?digest=${digestOf('abcdef')}`, 'def')).toMatchObject({ location: blob });
    expect(await ask('HEAD', blob)).toMatchObject({ status: 200, 'content-length': '6' });
    expect(await ask('GET', blob, '', { range: 'bytes=4-' })).toMatchObject({ status: 206, body: 'ef' });
    expect(await ask('GET', blob, '', { range: 'bytes=6-' })).toMatchObject({ status: 416 });
  });

  test('a wrong digest, a missing layer, a wrong size and a bad name are refused, and the name stays', async () => {
    const [config, tag] = [configOf(['layer']), `${base}/manifests/1`];
    const listed = (content: string, size = content.length) => ({ digest: digestOf(content), size });
    const manifest = (layer: object) => JSON.stringify({ schemaVersion: 2, config: listed(config), layers: [layer] });
    const put = (body: string, path = tag) => ask('PUT', path, body, { 'content-type': manifestTypes[1] });
    const good = manifest(listed('layer'));
    for (const blob of [config, 'layer']) await begin(`?digest=${digestOf(blob)}`, blob);
    expect(await put(good)).toMatchObject({ status: 201, 'docker-content-digest': digestOf(good) });
    for (const digest of [digestOf('other'), 'md5:1'])
      expect(await begin(`?digest=${digest}`, 'x')).toMatchObject(refusal(400, 'DIGEST_INVALID'));
    expect(await begin(`?digest=${digestOf('x')}`, 'x', { 'content-encoding': 'gzip' })).toMatchObject({ status: 400 });
    for (const layer of [listed('absent'), listed('layer', 4)])
      expect(await put(manifest(layer))).toMatchObject(refusal(400, 'MANIFEST_BLOB_UNKNOWN'));
    expect(await put(good, `${tag}?standsFor=A`)).toMatchObject(refusal(400, 'NAME_INVALID'));
    expect(await put(good, `${tag}?standsFor=a.example/b&registryDigest=1`)).toMatchObject(
      refusal(400, 'DIGEST_INVALID'),
    );
    expect(await put(good, `${tag}?builtFor=${'a'.repeat(256)}`)).toMatchObject(refusal(400, 'NAME_INVALID'));
    expect(await put('{')).toMatchObject(refusal(400, 'MANIFEST_INVALID'));
    expect(await put(good.padEnd(9_000_000))).toMatchObject(refusal(413, 'MANIFEST_INVALID'));
    for (const path of ['/v2/a/B/manifests/1', '/v2/a/manifests/-1', '/v2/a%0A/blobs/uploads/x'])
      expect(await put(good, path)).toMatchObject(refusal(400, 'NAME_INVALID'));
    expect(await ask('GET', `${base}/referrers/${digestOf(good)}`)).toMatchObject(refusal(404, 'UNSUPPORTED'));
    expect(await ask('GET', tag)).toMatchObject({ body: good, 'content-type': manifestTypes[1] });
  });

  test('tags are listed in order, and in pages', async () => {
    write('a.tar', tarOf(savedFiles(['listed:b', 'listed:c', 'listed:a', 'listed/more:d'], [dir], own)));
    await ok('image load -i a.tar');
    const list = (query = '') => ask('GET', `/v2/listed/tags/list${query}`);
    const page = (...tags: string[]) => ({ status: 200, body: JSON.stringify({ name: 'listed', tags }) });
    expect(await list()).toMatchObject(page('a', 'b', 'c'));
    expect(await list('?n=2')).toMatchObject({
      ...page('a', 'b'),
      link: '</v2/listed/tags/list?n=2&last=b>; rel="next"',
    });
    expect(await list('?n=2&last=b')).toMatchObject(page('c'));
    expect(await list('?n=-1')).toMatchObject({ status: 400 });
    expect(await ask('GET', '/v2/none/tags/list')).toMatchObject(refusal(404, 'NAME_UNKNOWN'));
  });

  test('the 17th upload gets 429', async () => {
    const open = await Promise.all(Array.from({ length: 16 }, () => begin()));
    expect(await begin()).toMatchObject(refusal(429, 'TOOMANYREQUESTS'));
    for (const { location } of open) expect(await ask('DELETE', location)).toMatchObject({ status: 204 });
  });

  test('without a quorum a push gets 503', async () => {
    for (const name of ['n2', 'n3']) await dev.hosts[0].ok(['dev', 'stop', name]);
    await expect.poll(() => begin()).toMatchObject({ status: 503 });
    expect(await cli(`image load -i ${own}.tar`)).toMatchObject(failure(/leader/));
  });
});
