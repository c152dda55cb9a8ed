/** The two applications whose data the operator risks: where they write, and what a release of them can be. */
import type { Labels } from '../../../../src/model/spec.ts';

/** Marks the services that `Tokens` judges. The other models of files leave them alone. */
export const tokensLabel = 'writes-tokens';

export function writesTokens(labels: Labels): boolean {
  return tokensLabel in labels;
}

export interface DrawnMount {
  readonly type: 'volume' | 'bind' | 'tmpfs';
  /** The key of a volume, or the last part of a host's path. */
  readonly source?: string;
  readonly target: string;
  readonly subpath?: string;
  readonly isReadOnly?: true;
}

/** All of a stack file that its tasks notice. */
export interface Release {
  /** The service's name. */
  readonly name: string;
  readonly image: string;
  readonly mounts: readonly DrawnMount[];
  /** The variable `PGDATA`. Only the database reads it. */
  readonly pgData?: string | undefined;
  readonly writes: 'at the start' | 'later' | 'at the stop' | 'never';
  readonly hasRoute: boolean;
  /** No seed draws it, since it declares anonymous volumes disposable. */
  readonly order?: 'start-first';
  readonly onFailure: 'pause' | 'rollback';
}

export interface Application {
  /** A repeated one is drawn more often. */
  readonly images: readonly string[];
  /** The paths at which the operator mounts something. */
  readonly targets: readonly string[];
  readonly pgData: readonly (string | undefined)[];
  /** Lists the files to which each write appends a token. */
  listFiles(release: Release): readonly string[];
}

export const [siteFolder, postgresFolder] = ['/srv/data', '/var/lib/postgresql/data'];
/** No registry has them. */
export const brokenImages = ['site:broken', 'postgres:17-broken'];
/** Where an image may have a file, whose text is the image's name. */
export const codeFiles = ['/srv/code', `${siteFolder}/code`];

const declare = (folder: string, ...images: readonly string[]) => images.map((image) => [image, { [folder]: '' }]);
const fill = (folder: string, ...images: readonly string[]) =>
  images.map((image) => [image, { [folder]: `code\t${image}` }]);

/** The `VOLUME`s of the images, as `MemoryVolumes` takes them. */
export const imageVolumes: ReadonlyMap<string, Readonly<Record<string, string>>> = new Map([
  ...declare(siteFolder, 'site:empty-1', 'site:empty-2'),
  ...fill(siteFolder, 'site:filled-1', 'site:filled-2', 'site:filled-crashing'),
  ...declare('/srv', 'site:empty-above'),
  ...fill('/srv', 'site:filled-above-1', 'site:filled-above-2'),
  ...declare(postgresFolder, 'postgres:17', 'postgres:17.1', 'postgres:17-crashing'),
  ...declare('/var/lib/postgresql', 'postgres:18'),
]);

const listImages = (repository: string) =>
  [...imageVolumes.keys(), ...brokenImages].filter((image) => image.startsWith(repository));

export const site: Application = {
  images: ['site:plain-1', 'site:plain-2', 'site:empty-1', 'site:empty-2', ...listImages('site')],
  targets: [siteFolder, siteFolder, '/srv', `${siteFolder}/uploads`],
  pgData: [undefined, postgresFolder],
  listFiles: () => [`${siteFolder}/state`, `${siteFolder}/uploads/picture`],
};

export const database: Application = {
  images: ['postgres:17', 'postgres:17.1', ...listImages('postgres')],
  targets: [postgresFolder, postgresFolder, '/var/lib/postgresql', '/mnt'],
  pgData: [undefined, undefined, postgresFolder, `${postgresFolder}/pgdata`, '/mnt'],
  listFiles: ({ image, pgData }) => [
    `${pgData ?? (image === 'postgres:18' ? '/var/lib/postgresql/18/docker' : postgresFolder)}/rows`,
  ],
};

export function listFiles(release: Release): readonly string[] {
  return (release.image.startsWith('site') ? site : database).listFiles(release);
}

/** What the operator mounts at a target. `data` is the folder that both applications have below their upper target. */
export const mountKinds: readonly Omit<DrawnMount, 'target'>[] = [
  ...['d', 'd', 'd', 'e', 'e'].map((source) => ({ type: 'volume', source }) as const),
  { type: 'volume' },
  { type: 'volume', source: 'd', subpath: 'data' },
  { type: 'volume', source: 'd', isReadOnly: true },
  { type: 'bind', source: 'one' },
  { type: 'bind', source: 'two' },
  { type: 'tmpfs' },
];
