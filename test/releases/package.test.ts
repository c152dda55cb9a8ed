/**
 * The packages, built around this Node.js instead of a download. `npm run bench -- install` installs
 * the real ones under systemd.
 */
import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Bundle, bundles } from '../../scripts/package/bundle.ts';
import { writeArchive, writeDeb } from '../../scripts/package/formats.ts';
import { billOfMaterials } from '../../scripts/package/release.ts';
import { writeFiles } from '../../scripts/package/tree.ts';
import { installedPath, version, versionNumber } from '../../src/lib/installation.ts';
import { oldestPeer } from '../../src/model/oldest-peer.ts';
import { findProgram } from '../../src/worker/system/programs.ts';
import { execute, until } from '../e2e/hosts.ts';
import { findDeadLinksBelow } from '../support/links.ts';

let dir: string;
let env: NodeJS.ProcessEnv;
let bundled: readonly Bundle[];
let packages: readonly [deb: string, archive: string];

async function build(name: string, programs: readonly Bundle[]): Promise<typeof packages> {
  const runtime = { arch: 'amd64', program: Buffer.from(`#!/bin/sh\nexec "${process.execPath}" "$@"`), licence: '' };
  const content = { bundles: programs, runtime, epochS: 1_700_000_000 };
  const output = { folder: join(dir, name), fast: true };
  mkdirSync(output.folder);
  return [await writeDeb(content, output), await writeArchive(content, output)];
}

async function ok(program: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await execute(program, args, { env });
  expect({ code, stderr }, stdout).toEqual({ code: 0, stderr: '' });
  return stdout;
}

/** Starts a command that runs until the test ends, and returns the first match in its output. */
function started(args: readonly string[], pattern: RegExp): Promise<string> {
  const child = spawn('tscluster', args, { env });
  const ended = new Promise<void>((resolve) => child.once('close', () => resolve()));
  onTestFinished(() => (child.kill(), ended));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
  return until(args.join(' '), async () => pattern.exec(output)?.[0] ?? (child.exitCode === null ? undefined : output));
}

const lacks = (program: string) => findProgram(program) === undefined;

describe.skipIf(lacks('dpkg-deb'))('the packages', () => {
  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), 'package-'));
    env = { PATH: `${dir}/bin:${process.env['PATH']}`, HOME: dir, TMPDIR: dir, NODE_COMPILE_CACHE: `${dir}/cache` };
    bundled = await bundles();
    packages = await build('first', bundled);
    execFileSync('dpkg-deb', ['-x', packages[0], dir]);
    writeFiles(dir, {
      'bin/tscluster': `#!/bin/sh\nexec "${process.execPath}" -- ${dir}/usr/bin/tscluster "$@"`,
    });
  });
  afterAll(() => rmSync(dir, { recursive: true }));

  test('are the same bytes when built later, with another umask and without any program', async () => {
    vi.stubEnv('PATH', dir);
    onTestFinished(() => void vi.unstubAllEnvs());
    const umask = process.umask(0o077);
    onTestFinished(() => void process.umask(umask));
    const second = await build('second', await bundles());
    for (const at of [0, 1] as const) await ok('cmp', packages[at], second[at]);
  });

  test("accept Docker's containerd, and carry the licences of what they bundle", async () => {
    expect(await ok('dpkg-deb', '-f', packages[0], 'Depends')).toContain(
      'containerd | containerd.io, runc | containerd.io',
    );
    expect(readFileSync(`${dir}/usr/share/doc/tscluster/copyright`, 'utf8')).toMatch(/==== fastify .*\n\nMIT License/);
  });

  test('come with a list of what they bundle, and of nothing else', () => {
    const urls = JSON.parse(billOfMaterials(bundled)).components.map(({ purl }) => purl.replace(/@[\d.]+$/, ''));
    expect(urls).toEqual(expect.arrayContaining(['pkg:generic/node', 'pkg:npm/%40grpc/grpc-js', 'pkg:npm/preact']));
    expect(urls).not.toContain('pkg:npm/vitest');
  });

  test('satisfy dpkg, which unpacks and verifies each file', async () => {
    const root = join(dir, 'root');
    writeFiles(root, { 'var/lib/dpkg/status': '', 'var/lib/dpkg/updates/.keep': '' });
    const dpkg = ['dpkg', `--root=${root}`, `--log=${dir}/dpkg.log`] as const;
    await ok(...dpkg, '--force-not-root,script-chrootless,bad-path', '--unpack', packages[0]);
    expect(await ok(...dpkg, '--verify', 'tscluster')).toBe('');
    expect(await ok(...dpkg, '--listfiles', 'tscluster')).toContain('\n/usr/bin/tscluster\n');
  });

  test('carry the manual with working links, and the stacks of its guides', () => {
    for (const page of ['docs/README.md', 'docs/reference/commands.md', 'LIMITS.md', 'design/dashboard/dark.png'])
      expect(readFileSync(`${dir}/usr/share/doc/tscluster/${page}`)).toEqual(readFileSync(installedPath(page)));
    expect(readFileSync(`${dir}/usr/share/doc/tscluster/stacks/backup.yml`, 'utf8')).toContain('pg_basebackup');
    expect(findDeadLinksBelow(`${dir}/usr/share/doc/tscluster`)).toEqual([]);
  });

  test('recommend crun and a fitting HAProxy, and install without them', async () => {
    expect(await ok('dpkg-deb', '-f', packages[0], 'Recommends')).toContain('crun, haproxy (>= 2.6)');
    expect(await ok('dpkg-deb', '-f', packages[0], 'Depends')).not.toMatch(/haproxy|crun/);
  });

  test.skipIf(lacks('apt-get'))("bring WireGuard's tools, but not the kernel that those recommend", async () => {
    const needed = (await ok('dpkg-deb', '-f', packages[0], 'Depends')).match(/(?<=^|, )[\w.+-]+/g) ?? [];
    expect(needed).toContain('wireguard-tools');
    // As in Debian.
    const fields = {
      'wireguard-tools': 'Recommends: wireguard-modules (>= 0.0.20171001) | wireguard-dkms (>= 0.0.20191219)\n',
      'linux-image': 'Provides: wireguard-modules (= 1.0.0)\n',
    };
    const stanza = (name: string) =>
      `Package: ${name}\nVersion: 99\nArchitecture: all\nFilename: ${name}.deb\nSize: 1\n${fields[name] ?? ''}`;
    writeFiles(`${dir}/apt`, {
      'mirror/Packages': [...needed, 'linux-image'].map(stanza).join('\n'),
      'etc/apt/sources.list': `deb [trusted=yes] file:${dir}/apt/mirror ./`,
      'var/lib/dpkg/status': '',
      'var/lib/apt/lists/partial/.keep': '',
      'var/cache/apt/archives/partial/.keep': '',
      config: `Dir "${dir}/apt"; APT::Architecture "amd64"; APT::Sandbox::User "root";`,
    });
    const apt = (...args: string[]) => execute('apt-get', args, { env: { ...env, APT_CONFIG: `${dir}/apt/config` } });
    expect(await apt('update')).toMatchObject({ code: 0 });
    const installed = async (what: string) =>
      (await apt('--simulate', '--install-recommends', 'install', what)).stdout.match(/(?<=^Inst )\S+/gm)?.toSorted();
    expect(await installed('wireguard-tools')).toEqual(['linux-image', 'wireguard-tools']);
    expect(await installed(packages[0])).toEqual([...needed, 'tscluster'].toSorted());
  });

  test('refuse to install the .deb where the archive would hide it', async () => {
    await ok('dpkg-deb', '--control', packages[0], `${dir}/control`);
    const preinst = () => execute(`${dir}/control/preinst`, ['install'], { env: { DPKG_ROOT: dir } });
    expect(await preinst()).toMatchObject({ code: 0 });
    writeFiles(dir, { 'usr/local/lib/tscluster/manifest': '' });
    expect(await preinst()).toMatchObject({ code: 1, stderr: expect.stringContaining('--uninstall') });
  });

  test.each([
    ['0.9.0+1700000000.b257f3d3', 'active', 1],
    ['0.1.0', 'active', 1],
    ['0.9.0+1700000000.b257f3d3', 'stopped', 0],
    [`${oldestPeer}+1700000000.7a21b52f`, 'active', 0],
    [`${oldestPeer}~rc1`, 'active', 0],
    ['0.100.0', 'active', 0],
  ])('begin an upgrade from %s, whose daemon is %s, with exit code %i', async (installed, state, code) => {
    await ok('dpkg-deb', '--control', packages[0], `${dir}/control`);
    const systemctl = `#!/bin/sh\n[ "$*" = '-q is-active tscluster.service' ] && [ ${state} = active ]`;
    writeFiles(dir, { 'systemd/systemctl': systemctl });
    const PATH = `${dir}/systemd:${env['PATH']}`;
    const stderr = code === 0 ? '' : expect.stringMatching(/managers first: systemctl stop tscluster.*workers first/s);
    const result = await execute(`${dir}/control/preinst`, ['upgrade', installed, version], { env: { PATH } });
    expect(result).toEqual({ code, stdout: '', stderr });
  });

  test('run from the unpacked archive, which knows of the unit only once it is installed', async () => {
    await ok('tar', '-xf', packages[1], '-C', dir);
    const archive = `${dir}/tscluster_${versionNumber}_amd64`;
    const advice = async (program: string, ...args: string[]) =>
      (await execute(program, [...args, '-H', `${dir}/none.sock`, 'info'], { env })).stderr;
    expect(await advice(`${archive}/files/bin/tscluster`)).toContain('Start it with: tscluster daemon');
    // Only the installer's copying, to another prefix.
    const [functions] = readFileSync(`${archive}/install.sh`, 'utf8').split('install_all()');
    await ok('sh', '-c', `${functions?.replaceAll('/usr/local', `${dir}/local`)}copy_files`, `${archive}/install.sh`);
    expect(await advice(process.execPath, `${dir}/local/bin/tscluster`)).toContain('Start it with: systemctl');
  });

  test('keep the daemon out of the small bundles, and find their files in one module', () => {
    for (const { name, inputs } of bundled) {
      expect(
        inputs.some((path) => path.includes('grpc-js')),
        name,
      ).toBe(name === 'full' || name === 'daemon');
      const own = inputs.filter((path) => !path.includes('node_modules'));
      expect(own.filter((path) => readFileSync(installedPath(path), 'utf8').includes('import.meta'))).toEqual([
        'src/lib/installation.ts',
      ]);
    }
  });

  test('give the daemon a bundle without other commands and unused libraries', () => {
    const { inputs = [] } = bundled.find(({ name }) => name === 'daemon') ?? {};
    expect(inputs).toContain('src/node/daemon/daemon.ts');
    expect(inputs.filter((path) => /^src\/(cli\/stack|dashboard|dev)\/|\/protobufjs\//.test(path))).toEqual([]);
  });

  test("name the functions in the daemon's stack traces, and point into short lines", async () => {
    writeFiles(dir, { 'trace.cjs': 'process.stdout.write = () => console.trace();' });
    const NODE_OPTIONS = `--require ${dir}/trace.cjs --stack-trace-limit=50`;
    const { stderr } = await execute('tscluster', ['daemon', '--help'], { env: { ...env, NODE_OPTIONS } });
    for (const name of ['Session\\d*\\.execute', 'main'])
      expect(stderr).toMatch(new RegExp(` ${name} \\(\\S+/daemon\\.js:\\d+:\\d{1,3}\\)`));
  });

  test("fill the daemon's code cache when they are installed", async () => {
    const cached = { ...env, NODE_COMPILE_CACHE: `${dir}/installed-cache` };
    const script = readFileSync(`${dir}/usr/lib/tscluster/configure.sh`, 'utf8');
    // The script's other lines change the machine.
    const commands = script.match(/(?<=^\/usr\/bin\/)tscluster .*/gm) ?? [];
    expect(await execute('sh', ['-ec', commands.join('\n')], { env: cached })).toMatchObject({ code: 0 });
    const NODE_DEBUG_NATIVE = 'COMPILE_CACHE';
    const { stderr } = await execute('tscluster', ['daemon', '--no-such-flag'], {
      env: { ...cached, NODE_DEBUG_NATIVE },
    });
    expect(stderr).toMatch(/cache for \S+ ?\S*\/daemon\.js was accepted/);
  });

  test("start their own Node.js without warnings about the daemon's experimental calls", () => {
    const [firstLine] = readFileSync(`${dir}/usr/bin/tscluster`, 'utf8').split('\n');
    expect(firstLine).toBe('#!/usr/bin/env -S /usr/lib/tscluster/node --disable-warning=ExperimentalWarning --');
  });

  test('hold their bundles in ASCII, which V8 keeps in one byte per character', () => {
    for (const { name, code } of bundled) expect(Buffer.byteLength(code), name).toBe(code.length);
  });

  test('run a cluster, its client and the dashboard without node_modules', async () => {
    expect(await ok('tscluster', '--version')).toBe(`tscluster version ${version}\n`);
    const host = await started(['dev'], /unix:\S+(?=\s)/);
    await ok('tscluster', '-H', host, 'network', 'create', 'shop');
    await ok('tscluster', '-H', host, 'service', 'create', '-d', '--name', 'web', 'nginx');
    const page = await started(['-H', host, 'dashboard'], /http:\S+\/(?=#)/);
    for (const name of ['main.js', 'style.css'])
      expect(await (await fetch(page + name)).text()).toBe(readFileSync(installedPath(`dist/page/${name}`), 'utf8'));
    for (const [line, name] of [
      ['service ps w', 'web'],
      ['node ps n1', 'n1'],
      ['network rm s', 'shop'],
      ['exec w', 'web.1'],
    ] as const)
      await until(
        line,
        async () => (await ok('tscluster', '__complete', '-H', host, ...line.split(' '))).startsWith(name) || undefined,
      );
  });

  test('complete in bash', async () => {
    const script = `. ${dir}/usr/share/bash-completion/completions/tscluster
      COMP_LINE='tscluster -H unix:///x join-token '; COMP_POINT=99; _tscluster tscluster; echo "\${COMPREPLY[@]}"`;
    expect(await ok('bash', '-c', script)).toBe('worker manager\n');
  });

  test.skipIf(lacks('zsh'))('complete in zsh', async () => {
    const script = `zmodload zsh/zpty; zpty z zsh -f
      zpty -w z 'fpath+=${dir}/usr/share/zsh/vendor-completions; autoload compinit; compinit -uD; bindkey -e; PS1=$((6*7))go'
      zpty -r z line '*42go*'; zpty -w z $'tscluster servi\\tsc\\t$((6*8))end\\C-aecho '; zpty -r z line '*48end*'; echo $line`;
    expect(await ok('zsh', '-fc', script)).toContain('tscluster service scale 48end');
  });

  test.skipIf(lacks('fish'))('complete in fish', async () => {
    const script = `source ${dir}/usr/share/fish/vendor_completions.d/tscluster.fish; complete -C 'tscluster join-token '`;
    expect(await ok('fish', '-c', script)).toBe('manager\nworker\n');
  });

  test.skipIf(lacks('mandoc'))('have valid man pages with flags and examples', async () => {
    const man = `${dir}/usr/share/man/man1`;
    await ok('gzip', '-dr', man);
    expect(await ok('mandoc', '-Tlint', '-Wwarning', ...readdirSync(man).map((name) => join(man, name)))).toBe('');
    expect(await ok('mandoc', '-Thtml', `${man}/tscluster-service-create.1`)).toMatch(/--replicas[^]*EXAMPLES/);
  });
});
