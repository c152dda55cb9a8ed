/** Docker, podman or buildah on the user's machine, as far as they build and save one image. */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { type FileHandle, mkdtempDisposable, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { isAbsolute, join, resolve } from 'node:path';
import { ClusterError } from '../../../lib/errors.ts';
import { codeOf } from '../../../lib/user-file.ts';
import type { Build, BuildOption } from '../../../stack/build.ts';
import type { Output, World } from '../../context.ts';

export const builderNames = ['docker', 'podman', 'buildah'] as const;

export interface Builder {
  readonly name: (typeof builderNames)[number];
  readonly env: World['env'];
  /** Whose flags the builder takes. podman has those of buildah. */
  readonly dialect: 'buildx' | 'classic' | 'buildah';
  readonly flags: readonly string[];
}

/**
 * Without these flags, an image loses its HEALTHCHECK, and an unchanged image gets a new digest.
 */
const buildahFlags = ['--format=docker', '--layers'];
const probeLimitMs = 60_000;
const outputCharsMax = 32_000;

/**
 * Finds the first builder that works. Errors: `failed_precondition`, with the reason for each
 * builder.
 */
export async function findBuilder(env: World['env'], only?: Builder['name']): Promise<Builder> {
  const reasons: string[] = [];
  for (const name of only === undefined ? builderNames : [only]) {
    const found = await (name === 'docker'
      ? findDocker(env)
      : findBuildah({ name, env, dialect: 'buildah', flags: buildahFlags }));
    if (typeof found !== 'string') return found;
    reasons.push(`\n  ${name}: ${found.trim().split('\n').at(-1)}`);
  }
  const message = `--build needs Docker, podman or buildah on this machine. Install or start one:${reasons.join('')}`;
  throw new ClusterError('failed_precondition', message);
}

async function findBuildah(builder: Builder): Promise<Builder | string> {
  const { ok, output } = await run(builder, ['version'], { limitMs: probeLimitMs });
  return ok ? builder : output;
}

/**
 * Lists the environments in which Docker's client may reach a Docker Engine. Variables may point
 * the client at a cluster, which builds nothing. Without them the client uses its saved context,
 * such as Colima's, which may be a cluster too.
 */
function listDockerEnvs(given: World['env']): readonly World['env'][] {
  const { DOCKER_HOST: host, DOCKER_TLS_VERIFY: _tls, ...withoutHost } = given;
  const { DOCKER_CONTEXT: context, ...saved } = withoutHost;
  return [given, ...(host ? [withoutHost] : []), ...(context ? [saved] : []), { ...saved, DOCKER_CONTEXT: 'default' }];
}

async function findDocker(given: World['env']): Promise<Builder | string> {
  let reason = '';
  for (const env of listDockerEnvs(given)) {
    const ask = (...args: string[]) => run({ name: 'docker', env }, args, { limitMs: probeLimitMs });
    const [server, help] = await Promise.all([ask('version', '--format', '{{json .Server}}'), ask('build', '--help')]);
    if (!server.ok) reason ||= server.output.replace(/^null$/m, '');
    if (!server.ok || /"Name":"tscluster/.test(server.output)) continue;
    // `docker` may be buildx, the old builder or podman. Provenance is turned off, because it
    // changes with each build.
    const ofBuildx = ['--load', '--provenance=false'].filter((flag) => help.output.includes(flag.replace(/=.*/, '')));
    if (help.output.includes('--layers')) return { name: 'docker', env, dialect: 'buildah', flags: buildahFlags };
    return { name: 'docker', env, dialect: ofBuildx.length > 0 ? 'buildx' : 'classic', flags: ofBuildx };
  }
  return reason || 'it talks to a cluster, not to a Docker Engine';
}

/**
 * Spells a build option as the builder's flag. Returns undefined if the builder lacks the option,
 * and the image runs the same without it.
 */
export function flagOf({ dialect }: Pick<Builder, 'dialect'>, [flag, value]: BuildOption): string | undefined {
  if (dialect === 'buildx') return `--${flag}=${value}`;
  if (flag === 'provenance' || flag === 'sbom') return undefined;
  if (flag === 'no-cache-filter') return '--no-cache';
  if (flag === 'pull' && dialect === 'buildah') return '--pull-always';
  if (flag !== 'cache-from' && flag !== 'cache-to') return `--${flag}=${value}`;
  const image = value.includes('=') ? /(?:^|,)ref=([^,]+)/.exec(value)?.[1] : value;
  if (image === undefined) return undefined;
  // buildah keeps a cache under tags of its own.
  if (dialect === 'buildah') return `--${flag}=${image.replace(/[:@][^/]*$/, '')}`;
  return flag === 'cache-from' ? `--${flag}=${image}` : undefined;
}

interface Job {
  readonly platform: string;
  readonly archive: FileHandle;
  readonly progress: Output | undefined;
}

/**
 * Builds an image, and writes it to `archive`. The builder does not push, because in a virtual
 * machine it may not reach the cluster. Returns the reason if the build has failed. Without
 * `progress`, the reason includes the builder's last output.
 */
export async function buildImage(builder: Builder, build: Build, job: Job): Promise<string | undefined> {
  if (build.dockerfileText === undefined) return buildAndSave(builder, build, job);
  await using folder = await mkdtempDisposable(join(tmpdir(), 'tscluster-build-'));
  const dockerfile = join(folder.path, 'Dockerfile');
  await writeFile(dockerfile, build.dockerfileText);
  return await buildAndSave(builder, { ...build, dockerfile }, job);
}

async function buildAndSave(
  builder: Builder,
  build: Build,
  { platform, archive, progress }: Job,
): Promise<string | undefined> {
  const { image, context, dockerfile, target, args, secrets, ssh } = build;
  // Save the image under a tag of its own, because another checkout may build the same name
  // meanwhile. This tag also keeps each platform's cache.
  const hash = createHash('sha256').update(JSON.stringify([image, context, platform]));
  const tag = `localhost/tscluster-build:${hash.digest('hex').slice(0, 16)}`;
  const variable = (at: number) => `TSCLUSTER_BUILD_SECRET_${at}`;
  const flags = [
    ...builder.flags,
    `--platform=${platform}`,
    ...[...new Set([tag, image, ...build.tags])].map((name) => `--tag=${name}`),
    ...build.options.flatMap((option) => flagOf(builder, option) ?? []),
    ...Object.entries(build.contexts).map(([name, source]) => `--build-context=${name}=${source}`),
    ...(dockerfile ? [`--file=${isAbsolute(context) ? resolve(context, dockerfile) : dockerfile}`] : []),
    ...(target ? [`--target=${target}`] : []),
    ...Object.entries(args).map(([name, value]) => `--build-arg=${name}=${value}`),
    ...secrets.map((one, at) => `--secret=id=${one.id},${'file' in one ? `src=${one.file}` : `env=${variable(at)}`}`),
    ...ssh.map((one) => `--ssh=${one}`),
  ];
  const env = {
    ...(secrets.length + ssh.length > 0 && { DOCKER_BUILDKIT: '1' }), // the default only since Docker 23
    ...builder.env,
    ...Object.fromEntries(secrets.flatMap((one, at) => ('value' in one ? [[variable(at), one.value]] : []))),
  };
  const built = await run({ ...builder, env }, ['build', ...flags, context], { progress });
  if (!built.ok) return `${builder.name} build failed\n${built.output.slice(-3_000)}`.trim();
  const save = builder.name === 'buildah' ? ['push', '--quiet', tag, 'docker-archive:/dev/stdout'] : ['save', tag];
  const saved = await run(builder, save, { stdout: archive.fd });
  return saved.ok ? undefined : `${builder.name} did not save the image: ${saved.output.trim()}`;
}

/**
 * Takes the arguments of the platform out of a warning about unused ones. For `--platform`, buildah
 * 1.28 sets them itself, and then warns of them after each build.
 */
function dropPlatformArguments(chunk: Buffer): Buffer {
  const warning = /(\[Warning\] one or more build args were not consumed: )\[(.*)\]\n/g;
  // Unlike UTF-8, Latin-1 keeps the bytes of a character that the chunk's end has split.
  const text = chunk.toString('latin1').replace(warning, (_all, start: string, list: string) => {
    const names = list.split(' ').filter((name) => !/^TARGET(ARCH|OS|PLATFORM|VARIANT)$/.test(name));
    return names.length === 0 ? '' : `${start}[${names.join(' ')}]\n`;
  });
  return Buffer.from(text, 'latin1');
}

function run(
  { name, env, dialect }: Pick<Builder, 'name' | 'env'> & Partial<Builder>,
  args: readonly string[],
  { limitMs, progress, stdout }: { limitMs?: number; progress?: Output | undefined; stdout?: number },
): Promise<{ readonly ok: boolean; readonly output: string }> {
  // On a terminal, a builder draws its own progress.
  const shown = progress?.isTTY === true ? process.stderr.fd : 'pipe';
  const signal = limitMs === undefined ? undefined : AbortSignal.timeout(limitMs);
  // buildah prints its steps on standard output, with the warning that `dropPlatformArguments`
  // corrects, so that stream needs a pipe. Its progress bars, on standard error, keep the terminal.
  const steps = dialect === 'buildah' ? 'pipe' : shown;
  const child = spawn(name, args, { env, stdio: ['ignore', stdout ?? steps, shown], signal });
  let output = '';
  const take = (chunk: Buffer) => {
    if (progress === undefined) output = `${output}${chunk.toString()}`.slice(-outputCharsMax);
    else progress.write(chunk);
  };
  child.stdout?.on('data', (chunk: Buffer) => take(dropPlatformArguments(chunk)));
  child.stderr?.on('data', take);
  return new Promise((done) => {
    child.once('error', (error) => {
      const known = { ENOENT: 'not installed', ABORT_ERR: 'it does not answer' }[codeOf(error)];
      done({ ok: false, output: known ?? error.message });
    });
    child.once('close', (code) => done({ ok: code === 0, output }));
  });
}
