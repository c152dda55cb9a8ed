/** Reads one project with Compose and with the product, and finds what differs. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { parse } from 'yaml';
import { ClusterError } from '../../src/lib/errors.ts';
import { loadStack, planBuilds, planStack } from '../../src/stack/index.ts';
import { withObstacles } from '../../src/stack/obstacles.ts';
import { type Difference, differences, type Finding } from './differences.ts';
import type { Project } from './generate.ts';
import { listValues, type Values } from './values.ts';

interface Reading {
  readonly refusals: readonly string[];
  /** A project that only a late check refuses has values too. */
  readonly values?: Values | undefined;
}

export interface Comparison {
  readonly refusedBy: 'none' | 'Compose' | 'tscluster' | 'both';
  /** How many values both readers have given. */
  readonly valueCount: number;
  readonly listed: ReadonlySet<Difference>;
  readonly unlisted: readonly Finding[];
}

export async function compareProject(compose: string, project: Project): Promise<Comparison> {
  const top = realpathSync(mkdtempSync(join(tmpdir(), 'tsc-generated-')));
  const cwd = join(top, 'project');
  try {
    const place = { cwd, environment: { ...project.shell, HOME: top } };
    writeProject(project, cwd);
    const ours = await readHere(project, place);
    const first = judge(project, ours, readWithCompose(compose, project, place));
    const { files, used } = respellFiles(project.files);
    if (first.unlisted.length === 0 || used.length === 0) return first;
    writeProject({ ...project, files }, cwd);
    const second = judge(project, ours, readWithCompose(compose, project, place));
    return { ...second, listed: new Set([...second.listed, ...used]) };
  } finally {
    rmSync(top, { recursive: true });
  }
}

/** Writes in another way what Compose is known to misread. */
function respellFiles(written: Project['files']) {
  const used = differences.filter(({ respell }) => respell && !isDeepStrictEqual(respell(written), written));
  return { files: used.reduce((files, { respell }) => respell(files), written), used };
}

function writeProject({ files }: Project, folder: string): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
}

interface Place {
  readonly cwd: string;
  readonly environment: Readonly<Record<string, string>>;
}

export function listComposeFlags({ named, stack, profiles = [], envFile }: Project): string[] {
  return [
    ...named.flatMap((file) => ['-f', file]),
    ...profiles.flatMap((profile) => ['--profile', profile]),
    ...(stack === undefined ? [] : ['-p', stack]),
    ...(envFile === undefined ? [] : ['--env-file', envFile]),
  ];
}

function readWithCompose(compose: string, project: Project, { cwd, environment }: Place): Reading {
  const run = (format: string, ...flags: string[]) => {
    const args = [...listComposeFlags(project), '--all-resources', 'config', '--format', format, ...flags];
    const result = spawnSync(compose, args, { cwd, env: environment, encoding: 'utf8' });
    if (result.status === null) throw result.error ?? new Error(`Compose has ended with ${result.signal}`);
    // Compose reads the path of an SSH key, but cannot print it as JSON.
    if (/MarshalJSON for type \*types.SSHKey/.test(result.stderr)) return run('yaml', ...flags);
    if (result.status !== 0) return { message: result.stderr.replace(/^time=.*\n/gm, '').trim() };
    // Compose doubles each `$`, so that it can read its output again.
    const text = result.stdout.replaceAll('$$', '$');
    return { values: listValues(format === 'json' ? JSON.parse(text) : parse(text)) };
  };
  const { values, message } = run('json');
  if (values !== undefined) return { refusals: [], values };
  const isLate = message.endsWith('invalid compose project');
  return { refusals: [message], values: isLate ? run('json', '--no-consistency').values : undefined };
}

async function readHere({ named, stack, profiles, envFile }: Project, place: Place): Promise<Reading> {
  let values: Values | undefined;
  try {
    await withObstacles(async (refuse) => {
      const request = { ...place, files: named, stack, profiles, envFiles: envFile && [envFile] };
      const loaded = await withObstacles((early) => loadStack({ ...request, refuse: early }));
      const name = loaded.name();
      const services = structuredClone(loaded.file.services);
      values = listValues({ ...loaded.file, name, services: withBuildArguments(services, loaded) });
      await planStack(name, { ...loaded, refuse });
      planBuilds(name, loaded);
    });
    return { refusals: [], values };
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    return { refusals: error.message.replace(/^the stack has .* errors:\n/, '').split('\n'), values };
  }
}

/** Gives each build the arguments that it would run with. */
function withBuildArguments(services, loaded) {
  for (const [key, { build }] of Object.entries(services)) {
    if (build?.args === undefined) continue;
    const alone = { ...loaded.file, services: { [key]: { build: { context: '.', args: build.args } } } };
    build.args = planBuilds('any', { ...loaded, file: alone })[0].args;
  }
  return services;
}

function judge(project: Project, ours: Reading, theirs: Reading): Comparison {
  const [weRefuse, theyRefuse] = [ours.refusals.length > 0, theirs.refusals.length > 0];
  const refusedBy = weRefuse ? (theyRefuse ? 'both' : 'tscluster') : theyRefuse ? 'Compose' : 'none';
  const sides = { ourValues: ours.values ?? new Map(), theirValues: theirs.values ?? new Map(), project };
  const paths = ours.values && theirs.values ? [...new Set([...ours.values.keys(), ...theirs.values.keys()])] : [];
  const findings: Finding[] = [
    ...(refusedBy === 'tscluster' ? ours.refusals.map((text) => ({ path: 'we refuse', ours: text })) : []),
    ...(refusedBy === 'Compose' ? theirs.refusals.map((text) => ({ path: 'Compose refuses', theirs: text })) : []),
    ...paths
      .map((path) => ({ path, ours: ours.values.get(path), theirs: theirs.values.get(path) }))
      .filter((one) => !isDeepStrictEqual(one.ours, one.theirs)),
  ];
  const reasons = findings.map((finding) =>
    differences.find(({ path, accepts }) => path?.test(finding.path) && accepts({ ...finding, ...sides })),
  );
  return {
    refusedBy,
    valueCount: paths.length,
    listed: new Set(reasons.filter((one) => one !== undefined)),
    unlisted: findings.filter((_, at) => reasons[at] === undefined),
  };
}
