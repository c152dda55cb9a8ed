/**
 * Builds the images of the apps from their own Dockerfiles. debootstrap makes the base image, so only
 * Debian's archive is asked. The machine keeps the results until a file of their folder changes.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { execute } from '../e2e/hosts.ts';
import { type Blob, pushImage } from '../fixtures/images.ts';
import { isAll } from '../support/tier.ts';
import { folderOf, readStack, type StackName, stackNames } from './stacks.ts';

/** Not in `.cache`: a fresh clone has none, and set-up gives every file there to the owner of the checkout. */
const cache = '/var/cache/tscluster-test-apps';
const buildLimitMs = 3_600_000;

/** Like Docker's image of that name, it starts no service and keeps no archive or manual. */
const baseScript = `
name=docker.io/library/debian:13-slim
buildah inspect --type image $name >/dev/null && exit
root=${cache}/root
mkdir -p $root
mount -t tmpfs root $root
unshare --mount debootstrap --variant=minbase trixie $root
cd $root
printf '#!/bin/sh\\nexit 101\\n' >usr/sbin/policy-rc.d
chmod 755 . usr/sbin/policy-rc.d
echo 'APT::Keep-Downloaded-Packages "false"; Acquire::Languages "none";' >etc/apt/apt.conf.d/slim
echo 'Dir::Cache::pkgcache ""; Dir::Cache::srcpkgcache ""; Acquire::GzipIndexes "true";' >>etc/apt/apt.conf.d/slim
printf '%s\\n' force-unsafe-io 'path-exclude /usr/share/doc/*' 'path-exclude /usr/share/locale/*' >etc/dpkg/dpkg.cfg.d/slim
rm -rf dev/* var/cache/apt/* var/lib/apt/lists/* usr/share/doc/* usr/share/locale/*
draft=$(buildah from scratch)
buildah add $draft . /
buildah config --env PATH=/usr/sbin:/usr/bin $draft
buildah commit --format docker --rm $draft $name`;

/** Arguments: the folder, the stage, and the name of the image. */
const stageScript = `buildah build --format docker --layers --pull-never --isolation chroot --target "$2" --tag "$3" "$1"`;

/** Vitest's global set-up. Later, a build would take the cores from a running cluster. */
export async function setup(): Promise<void> {
  await buildImages(isAll ? [...stackNames, 'postgres', 'old-postgres', 'updated-postgres'] : ['orders', 'postgres']);
}

/** Builds those that are missing or outdated. */
export async function buildImages(stacks: readonly StackName[]): Promise<void> {
  await alone(async () => {
    const outdated = stacks.filter((stack) => !existsSync(imagesOf(stack)));
    if (outdated.length === 0) return;
    process.stderr.write(`building the images of ${outdated.join(', ')}: some minutes at the first time\n`);
    await builder(baseScript);
    // One after the other, so that they share the layers of this stage.
    for (const stack of outdated) await builder(stageScript, folderOf(stack), 'base', `${stack}/base`);
    await Promise.all(outdated.filter((stack) => stack !== 'updated-postgres').map(build));
    // Like a user's update, it comes later and finds the first build's layers in the cache.
    if (outdated.includes('updated-postgres')) await build('updated-postgres');
  });
}

/** Other test files wait meanwhile. The lock ends with this process, however that ends. */
async function alone(work: () => Promise<void>): Promise<void> {
  mkdirSync(cache, { recursive: true });
  const lock = spawn('flock', [cache, 'sh', '-c', 'echo; exec cat'], { stdio: ['pipe', 'pipe', 'inherit'] });
  await once(lock.stdout, 'readable');
  await work().finally(() => lock.stdin.end());
}

async function build(stack: StackName): Promise<void> {
  const draft = join(cache, 'draft', stack);
  rmSync(draft, { recursive: true, force: true });
  mkdirSync(draft, { recursive: true });
  const buildStage = async (stage: string) => {
    const name = `${stack}/${stage}`;
    await builder(stageScript, folderOf(stack), stage, name);
    await builder('buildah push --disable-compression=false --format oci "$1" "oci:$2"', name, join(draft, stage));
  };
  await Promise.all([...stagesOf(stack)].map(buildStage));
  renameSync(draft, imagesOf(stack));
}

/** Its mounts end with the script, however that ends. */
async function builder(script: string, ...args: string[]): Promise<void> {
  const storage = `--storage-driver overlay --root ${cache}/storage --runroot ${cache}/run`;
  const whole = `buildah() { command buildah ${storage} "$@"; }\n${script}`;
  const { code, stdout, stderr } = await execute('unshare', ['--mount', 'sh', '-ec', whole, 'sh', ...args], {
    // debootstrap looks for the programs of the new system on this path.
    env: { ...process.env, PATH: '/usr/sbin:/usr/bin:/sbin:/bin' },
    timeoutMs: buildLimitMs,
  });
  if (code !== 0)
    throw new Error(`the build failed: ${args.join(' ')}\n${stdout.slice(-2_000)}${stderr.slice(-2_000)}`);
}

function stagesOf(stack: StackName): ReadonlySet<string> {
  return new Set(Object.values(readStack(stack).services).map(({ build }) => build.target));
}

/** The folder of its stages. */
function imagesOf(stack: StackName): string {
  const hash = createHash('sha256').update([...stagesOf(stack)].join());
  const copiesFiles = /^(COPY|ADD) /m.test(readFileSync(join(folderOf(stack), 'Dockerfile'), 'utf8'));
  for (const name of copiesFiles ? readdirSync(folderOf(stack)).toSorted() : ['Dockerfile'])
    if (name !== 'compose.yaml') hash.update(name).update(readFileSync(join(folderOf(stack), name)));
  return join(cache, `${stack}-${hash.digest('hex')}`);
}

/** Each is named `STACK/STAGE`. */
export async function pushImages(registry: string, stack: StackName): Promise<void> {
  for (const stage of stagesOf(stack)) {
    const read = (path: string) => readFileSync(join(imagesOf(stack), stage, path));
    const blob = ({ digest }: Pick<Blob, 'digest'>) => ({ digest, bytes: read(`blobs/${digest.replace(':', '/')}`) });
    const [entry] = JSON.parse(read('index.json').toString()).manifests;
    const manifest = blob(entry);
    const parts = JSON.parse(manifest.bytes.toString());
    const image = { manifest, mediaType: entry.mediaType, config: blob(parts.config), layers: parts.layers.map(blob) };
    await pushImage(registry, `${stack}/${stage}`, image);
  }
}
