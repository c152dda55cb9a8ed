/** What each client sends for a stack's only service. */
import type { Mount, ServiceSpec } from '../../../../src/model/spec.ts';
import { type DrawnMount, type Release, tokensLabel } from './applications.ts';

/** A stack file. Its number, which each task has in a variable, changes with its release. */
export interface StackFile {
  readonly stack: string;
  readonly number: number;
  readonly release: Release;
  readonly replicas: number;
  readonly isSticky: boolean;
}

export const stackLabel = 'com.docker.stack.namespace';
export const stickyLabel = 'tscluster.sticky';
export const leaveLabel = 'tscluster.leave-volume';
/** As in Docker, a deploy that looks up no image keeps the service's while this label has the file's. */
const imageLabel = 'com.docker.stack.image';
export const numberVariable = 'RELEASE';

/** Returns the name of the volume, or the path on the host. */
export function nameSource(stack: string, { type, source }: Omit<DrawnMount, 'target'>): string | undefined {
  return source && (type === 'bind' ? `/opt/${stack}/${source}` : `${stack}_${source}`);
}

function listVariables({ number, release: { pgData } }: StackFile): readonly string[] {
  return [`${numberVariable}=${number}`, ...(pgData === undefined ? [] : [`PGDATA=${pgData}`])];
}

/** Only for the reader of a trace. */
export function describeFile({ number, release, replicas, isSticky }: StackFile): string {
  const { name, image, mounts, pgData, writes, hasRoute, onFailure } = release;
  const words = [
    ...mounts.map((one) =>
      [one.type, one.source, one.subpath, one.target, one.isReadOnly && 'ro'].filter(Boolean).join(':'),
    ),
    ...[pgData && `PGDATA=${pgData}`, hasRoute && 'routed', !isSticky && 'not sticky', `on failure ${onFailure}`],
  ];
  return `${number}: ${replicas} ${name} of ${image}, writing ${writes}, ${words.filter(Boolean).join(', ')}`;
}

export function formatFile(file: StackFile): string {
  const { stack, release, replicas, isSticky } = file;
  const volumes = release.mounts.map((mount) => ({
    type: mount.type,
    source: mount.type === 'bind' ? nameSource(stack, mount) : mount.source,
    target: mount.target,
    read_only: mount.isReadOnly,
    ...(mount.subpath && { volume: { subpath: mount.subpath } }),
    ...(mount.type === 'bind' && { 'x-mount': 'bind' }),
  }));
  const service = {
    image: release.image,
    environment: listVariables(file),
    volumes,
    deploy: {
      replicas,
      labels: { [tokensLabel]: '' },
      update_config: { failure_action: release.onFailure, order: release.order },
    },
    ...(release.hasRoute && { 'x-routes': ['tokens.test:80,tls=off'] }),
    ...(!isSticky && { 'x-sticky': false }),
  };
  const named = release.mounts.flatMap(({ type, source }) => (type === 'volume' && source) || []);
  return JSON.stringify({
    services: { [release.name.slice(stack.length + 1)]: service },
    volumes: Object.fromEntries(named.map((key) => [key, { 'x-one-node': true }])),
  });
}

/** Lists the flags of `service update` that give the service the file's image, variables and mounts. */
export function listUpdateFlags(file: StackFile, before: Release): readonly string[] {
  const { stack, release } = file;
  const removed = before.mounts.filter(({ target }) => !release.mounts.some((one) => one.target === target));
  const added = release.mounts.filter((one) => !before.mounts.includes(one));
  const format = (mount: DrawnMount) =>
    [
      `type=${mount.type},target=${mount.target}`,
      mount.source && `source=${nameSource(stack, mount)}`,
      mount.subpath && `volume-subpath=${mount.subpath}`,
      mount.isReadOnly && 'readonly',
      ...Object.entries(listVolumeLabels(stack, mount)).map(([name, value]) => `volume-label=${name}=${value}`),
    ].filter(Boolean);
  return [
    `--image ${release.image} --label-add ${imageLabel}=${release.image}`,
    ...(release.pgData === undefined ? ['--env-rm PGDATA'] : []),
    ...listVariables(file).map((variable) => `--env-add ${variable}`),
    ...removed.map(({ target }) => `--mount-rm ${target}`),
    ...added.map((mount) => `--mount-add ${format(mount).join()}`),
  ];
}

/** Returns the spec that Docker's client sends for the same change. It keeps all labels. */
export function changeSpec(spec: ServiceSpec, file: StackFile, leaves: readonly string[]): ServiceSpec {
  const { stack, release } = file;
  const Mounts = release.mounts.map(
    (mount): Mount => ({
      Type: mount.type,
      Target: mount.target,
      ...(mount.source && { Source: nameSource(stack, mount) }),
      ...(mount.isReadOnly && { ReadOnly: true }),
      ...(mount.type === 'volume' && {
        VolumeOptions: { Labels: listVolumeLabels(stack, mount), ...(mount.subpath && { Subpath: mount.subpath }) },
      }),
    }),
  );
  const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Image: release.image, Env: listVariables(file), Mounts };
  const Labels = {
    ...spec.Labels,
    [imageLabel]: release.image,
    ...(leaves.length > 0 && { [leaveLabel]: leaves.join() }),
  };
  return { ...spec, Labels, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } };
}

function listVolumeLabels(stack: string, { type, source }: DrawnMount): Readonly<Record<string, string>> {
  return type === 'volume' && source ? { [stackLabel]: stack, 'tscluster.one-node': 'true' } : {};
}
