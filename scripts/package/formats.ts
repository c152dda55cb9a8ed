/** The Debian package, the archive and the npm package. Their bytes depend on the content only. */
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { installedPath, version, versionNumber } from '../../src/lib/installation.ts';
import { hostPrograms, installCommand } from '../../src/worker/system/programs.ts';
import { ar, below, tarGz } from './archives.ts';
import { relinkPages } from './links.ts';
import {
  type Content,
  commandLink,
  commandTarget,
  copiesOf,
  type Files,
  lib,
  packageJson,
  template,
  tree,
} from './tree.ts';

/** apt sorts 1.0.0~rc1 before 1.0.0, and the builds of one number by the time of their commits. */
function debianVersion(epochS: number): string {
  return version.replaceAll('-', '~').replace('+', `+${epochS}.`);
}

export interface Output {
  readonly folder: string;
  /** Compresses quickly instead of well. */
  readonly fast: boolean;
}

/** Returns the path of the file. */
export async function writeDeb(content: Content, { folder, fast }: Output): Promise<string> {
  const { arch } = content.runtime;
  const file = join(folder, `tscluster_${versionNumber}_${arch}.deb`);
  const { epochS } = content;
  const files = {
    ...(await tree('/usr', content)),
    'share/doc/tscluster/changelog.gz': gzipSync(template('debian/changelog', changelogValues(epochS)), { level: 9 }),
    'share/lintian/overrides/tscluster': template('debian/lintian-overrides'),
  };
  const sums = Object.entries(files).map(
    ([name, data]) => `${createHash('md5').update(data).digest('hex')}  usr/${name}\n`,
  );
  const scripts = ['preinst', 'postinst', 'prerm', 'postrm'].map((name) => [name, template(`debian/${name}`)]);
  const facts = { control: control(content, files), md5sums: sums.sort().join(''), ...Object.fromEntries(scripts) };
  const links = { [`./usr/${commandLink}`]: commandTarget };
  const members = {
    'debian-binary': Buffer.from('2.0\n'),
    'control.tar.gz': await tarGz(below('.', facts), { epochS }),
    'data.tar.gz': await tarGz(below('./usr', files), { epochS, fast, links }),
  };
  writeFileSync(file, ar(members, epochS));
  return file;
}

/** Returns the path of the file. */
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
  const all = {
    // `files` runs where it is, without the unit and /etc. The installer prefers `installed`.
    ...below('files', {
      ...files,
      [`${lib}/manifest`]: manifest,
      [`${lib}/package.json`]: packageJson({ isPackaged: false }),
      [commandLink]: template('unpacked.sh'),
    }),
    [`installed/${lib}/package.json`]: packageJson({ isPackaged: true }),
    'install.sh': installer,
  };
  const links = { [`${name}/installed/${commandLink}`]: commandTarget };
  writeFileSync(file, await tarGz(below(name, all), { epochS: content.epochS, fast, links }));
  return file;
}

/**
 * Writes what `npm pack` takes, with a README that links to the packed manual. It leaves out the
 * scripts, because npm would warn of `prepare` at each install.
 */
export async function writeNpmPackage(epochS: number, folder: string): Promise<void> {
  const { scripts: _, ...manifest } = JSON.parse(readFileSync(installedPath('package.json'), 'utf8'));
  const files = {
    ...relinkPages(copiesOf(['LICENSE', 'README.md', manifest.bin.tscluster, ...manifest.files]), 'dist/npm'),
    'package.json': `${JSON.stringify(manifest, undefined, 2)}\n`,
  };
  writeFileSync(join(folder, `tscluster-${versionNumber}.tgz`), await tarGz(below('package', files), { epochS }));
}

function changelogValues(epochS: number): Readonly<Record<string, string>> {
  return { VERSION: debianVersion(epochS), DATE: new Date(epochS * 1000).toUTCString().replace('GMT', '+0000') };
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
    VERSION: debianVersion(epochS),
    ARCH: arch,
    KIB: String(Math.ceil(bytes / 1024)),
    DEPENDS: [...depends].join(', '),
    RECOMMENDS: [...recommends].join(', '),
  });
}
