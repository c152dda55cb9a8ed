/** The files that both kinds of package install, relative to their prefix. */
import { mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, relative } from 'node:path';
import { gzipSync } from 'node:zlib';
import { allCommands, commandTree } from '../../src/cli/command-tree.ts';
import { completionScripts } from '../../src/cli/completion/completion.ts';
import { installedPath, version } from '../../src/lib/installation.ts';
import { daemonFlags } from '../../src/node/daemon-options.ts';
import type { Bundle } from './bundle.ts';
import { collectLicences } from './licences.ts';
import { relinkPages } from './links.ts';
import { manPage } from './man.ts';
import type { Runtime } from './runtime.ts';

/** Folders that the program reads through `installedPath`. */
const assets: readonly string[] = ['dist/page'];

export const lib = 'lib/tscluster';
export const commandLink = 'bin/tscluster';
const launcher = `${lib}/dist/cli/main.js`;
export const commandTarget = relative(dirname(commandLink), launcher);

export type Files = Readonly<Record<string, string | Buffer>>;

export interface Content {
  readonly bundles: readonly Bundle[];
  readonly runtime: Runtime;
  /** The time of every file, in seconds since the epoch. */
  readonly epochS: number;
}

export async function tree(prefix: string, { bundles, runtime, epochS }: Content): Promise<Files> {
  const date = new Date(epochS * 1000).toISOString().slice(0, 10);
  const fill = (name: string) => template(name, { PREFIX: prefix });
  const zshFolder = prefix === '/usr' ? 'vendor-completions' : 'site-functions';
  const dependencies = collectLicences(bundles.flatMap(({ inputs }) => inputs));
  return {
    ...Object.fromEntries(Object.entries(programFiles(bundles)).map(([path, data]) => [`${lib}/${path}`, data])),
    // Without `env -S`, Linux would pass both flags as one word.
    [launcher]: `#!/usr/bin/env -S ${prefix}/${lib}/node --disable-warning=ExperimentalWarning --\n${template('launcher.cjs')}`,
    [`${lib}/node`]: runtime.program,
    [`${lib}/package.json`]: packageJson({ isPackaged: true }),
    [`${lib}/daemon.env`]: defaultSettings(),
    [`${lib}/configure.sh`]: fill('configure.sh'),
    [`${lib}/removal-note.sh`]: fill('removal-note.sh'),
    [`${lib}/stop-proxy.sh`]: fill('stop-proxy.sh'),
    'lib/systemd/system/tscluster.service': fill('tscluster.service'),
    'lib/systemd/system/tscluster-halt.service': fill('tscluster-halt.service'),
    'lib/systemd/system/system.slice.d/10-tscluster.conf': fill('system-slice.conf'),
    // `After=` cannot name all mounts, nor all instances of a template.
    'lib/systemd/system/mount.d/10-tscluster.conf': fill('outlast-containers.conf'),
    'lib/systemd/system/wg-quick@.service.d/10-tscluster.conf': fill('outlast-containers.conf'),
    'share/bash-completion/completions/tscluster': completionScripts.bash,
    [`share/zsh/${zshFolder}/_tscluster`]: completionScripts.zsh,
    'share/fish/vendor_completions.d/tscluster.fish': completionScripts.fish,
    'share/doc/tscluster/copyright': [read('LICENSE'), runtime.licence, dependencies].join('\n'),
    ...Object.fromEntries(Object.entries(manual()).map(([path, data]) => [`share/doc/tscluster/${path}`, data])),
    ...Object.fromEntries(
      allCommands(await commandTree()).map((command) => [
        `share/man/man1/${command.path.join('-')}.1.gz`,
        gzipSync(manPage(command, date), { level: 9 }),
      ]),
    ),
  };
}

/** What any Node.js can run, in any folder. */
export function programFiles(bundles: readonly Bundle[]): Files {
  return Object.fromEntries([
    ['package.json', packageJson({ isPackaged: false })],
    ['dist/cli/main.js', template('launcher.cjs')],
    ...bundles.map(({ name, code }) => [`dist/cli/${name}.js`, code]),
    ...Object.entries(copiesOf(assets)),
  ]);
}

/** The manual, with the stacks that it deploys and the pages that it links to. */
export function manual(): Files {
  const pictures = ['design/dashboard/dark.png', 'design/dashboard/overview.png'];
  const files = copiesOf([
    'docs',
    'stacks',
    'CHANGELOG.md',
    'LIMITS.md',
    'bench/RESULTS.md',
    'design/threats.md',
    ...pictures,
  ]);
  return relinkPages(files);
}

/** These files and folders of the checkout, by their paths in it. */
export function copiesOf(paths: readonly string[]): Files {
  return Object.fromEntries(paths.flatMap(filesAt).map((path) => [path, read(path)]));
}

export function packageJson({ isPackaged }: { readonly isPackaged: boolean }): string {
  return `${JSON.stringify({ version, type: 'commonjs', isPackaged })}\n`;
}

/** A file of `packaging/`, with each `@NAME@` replaced. */
export function template(name: string, values: Readonly<Record<string, string>> = {}): string {
  return String(read(`packaging/${name}`)).replace(/@([A-Z]+)@/g, (all, key: string) => values[key] ?? all);
}

/** Scripts and programs are executable. */
export function modeOf(content: string | Buffer): number {
  return /^(#!|.ELF)/.test(String(content.slice(0, 4))) ? 0o755 : 0o644;
}

export function writeFiles(folder: string, files: Files): void {
  for (const [name, content] of Object.entries(files)) {
    const path = join(folder, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content, { mode: modeOf(content) });
  }
}

/** Writes the files of a prefix, and links the command. */
export function writeTree(folder: string, files: Files): void {
  writeFiles(folder, files);
  mkdirSync(join(folder, 'bin'));
  symlinkSync(commandTarget, join(folder, commandLink));
}

function read(path: string): Buffer {
  return readFileSync(installedPath(path));
}

/** Without the files that macOS leaves in folders. */
function filesAt(path: string): readonly string[] {
  if (/^\.(DS_Store$|_)/.test(basename(path))) return [];
  if (statSync(installedPath(path)).isFile()) return [path];
  return readdirSync(installedPath(path)).flatMap((name) => filesAt(join(path, name)));
}

function defaultSettings(): string {
  const head = `# Settings of the tscluster daemon. After a change, run: systemctl restart tscluster
# Commas separate the values of a list. "tscluster init" and "join" add their flags at the end.\n`;
  const settings = Object.values(daemonFlags).map(
    ({ help, variable, fallback }) => `# ${help}\n#${variable}=${fallback}\n`,
  );
  const proxy =
    '# Proxy for registries and Loki, and the hosts that are reached without it\n#HTTPS_PROXY=\n#HTTP_PROXY=\n#NO_PROXY=\n';
  return [head, ...settings, proxy, ''].join('\n');
}
