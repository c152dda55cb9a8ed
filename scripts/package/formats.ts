/** The Debian package and the archive. Their bytes depend on the content only. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { version, versionNumber } from '../../src/lib/installation.ts';
import { hostPrograms, installCommand } from '../../src/worker/system/programs.ts';
import {
  type Content,
  commandLink,
  type Files,
  lib,
  packageJson,
  template,
  tree,
  writeFiles,
  writeTree,
} from './tree.ts';

export interface Output {
  readonly folder: string;
  /** Compresses quickly instead of well. */
  readonly fast: boolean;
}

/** Returns the path of the file. */
export async function writeDeb(content: Content, { folder, fast }: Output): Promise<string> {
  const { arch } = content.runtime;
  const file = join(folder, `tscluster_${versionNumber}_${arch}.deb`);
  const files = await tree('/usr', content);
  const sums = Object.entries(files).map(
    ([name, data]) => `${createHash('md5').update(data).digest('hex')}  usr/${name}\n`,
  );
  const scripts = ['preinst', 'postinst', 'prerm', 'postrm'].map((name) => [name, template(`debian/${name}`)]);
  const compression = fast ? ['-Zgzip', '-z1'] : ['-Zxz', '-z6'];
  pack(content, ['dpkg-deb', '--root-owner-group', ...compression, '--build', '.', file], (stage) => {
    writeTree(join(stage, 'usr'), files);
    writeFiles(join(stage, 'DEBIAN'), {
      control: control(content, files),
      md5sums: sums.sort().join(''),
      ...Object.fromEntries(scripts),
    });
  });
  return file;
}

/** Returns the path of the file. It uses gzip, because minimal systems have no xz. */
export async function writeArchive(content: Content, { folder, fast }: Output): Promise<string> {
  const { arch } = content.runtime;
  const name = `tscluster_${versionNumber}_${arch}`;
  const file = join(folder, `${name}.tar.gz`);
  const prefix = '/usr/local';
  const installer = template('install.sh', {
    PREFIX: prefix,
    ARCH: arch,
    PROGRAMS: hostPrograms.flatMap((program) => (program.use === 'optional' ? [] : program.name)).join(' '),
    INSTALL: installCommand(hostPrograms),
  });
  const files = { ...(await tree(prefix, content)), [`${lib}/install.sh`]: installer };
  const manifest = [...Object.keys(files).sort(), commandLink, `${lib}/manifest`, ''].join('\n');
  const fixed = ['--format=gnu', '--sort=name', '--owner=0', '--group=0', '--numeric-owner'];
  pack(content, ['tar', ...fixed, '-I', `gzip -n -${fast ? 1 : 6}`, '-cf', file, name], (stage) => {
    // `files` runs where it is, without the unit and /etc. The installer prefers `installed`.
    writeFiles(join(stage, name, 'files'), {
      ...files,
      [`${lib}/manifest`]: manifest,
      [`${lib}/package.json`]: packageJson({ isPackaged: false }),
      [commandLink]: template('unpacked.sh'),
    });
    writeTree(join(stage, name, 'installed'), { [`${lib}/package.json`]: packageJson({ isPackaged: true }) });
    writeFiles(join(stage, name), { 'install.sh': installer });
  });
  return file;
}

/** Runs a command in a temporary folder that `fill` has filled, with uniform times and modes. */
function pack({ epochS }: Content, [program = '', ...args]: readonly string[], fill: (stage: string) => void): void {
  const cwd = mkdtempSync(join(tmpdir(), 'tscluster-package-'));
  const options = { cwd, env: { PATH: process.env['PATH'], SOURCE_DATE_EPOCH: String(epochS) } };
  try {
    fill(cwd);
    execFileSync('chmod', ['-R', 'u=rwX,go=rX,g-s', '.'], options);
    execFileSync('find', ['.', '-exec', 'touch', '-h', '-d', `@${epochS}`, '{}', '+'], options);
    execFileSync(program, args, options);
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

function control({ runtime: { arch }, epochS }: Content, files: Files): string {
  const bytes = Object.values(files).reduce((sum, data) => sum + Buffer.byteLength(data), 0);
  const [depends, recommends] = [new Set<string>(), new Set<string>()];
  for (const { package: name, use, where, isRecommended, versionMin } of hostPrograms) {
    // Docker's own package brings containerd and runc. A host that has it keeps it.
    const list = where === undefined && isRecommended !== true ? depends : recommends;
    const wanted = versionMin === undefined ? name : `${name} (>= ${versionMin})`;
    list.add(use === 'runtime' ? `${wanted} | containerd.io` : wanted);
  }
  return template('debian/control', {
    // apt sorts 1.0.0~rc1 before 1.0.0, and the builds of one number by the time of their commits.
    VERSION: version.replaceAll('-', '~').replace('+', `+${epochS}.`),
    ARCH: arch,
    KIB: String(Math.ceil(bytes / 1024)),
    DEPENDS: [...depends].join(', '),
    RECOMMENDS: [...recommends].join(', '),
  });
}
