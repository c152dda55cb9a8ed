/** Replaces the bind mounts of a plan by what their sources have become. Pure. */

import { nonEmpty } from '../../lib/defined.ts';
import { volumeBackupLabel } from '../../model/backups/settings.ts';
import { packedLabel, packedMode } from '../../model/services/packed-files.ts';
import type { Mount } from '../../model/spec.ts';
import { oneNodeLabel } from '../../model/volumes/volume.ts';
import type { PlannedMount, ServicePlan, StackPlan } from '../convert.ts';
import { declinesBackup } from '../convert-mount.ts';
import { cleanTarget, stackLabels } from '../names.ts';
import type { Choice, Content } from './choose.ts';
import type { MountSource } from './sources.ts';

export interface Settled extends Choice {
  readonly source: MountSource;
  /** What is at the path on this machine. Absent if the choice needed no look at it. */
  readonly content?: Content;
  /** The submodules at or below the path that are not checked out. */
  readonly submodules?: readonly string[];
  /** The archive of the files that are uploaded. */
  readonly archive?: Buffer;
}

export function withMounts(stack: string, plan: StackPlan, settled: readonly Settled[]): StackPlan {
  const byMount = new Map(
    settled.flatMap((one) => one.source.uses.map(({ key, use }) => [`${key} ${use.target}`, one])),
  );
  const secrets = settled.flatMap(({ source, archive }) =>
    archive === undefined
      ? []
      : {
          Name: source.name,
          Labels: stackLabels(stack, { [packedLabel]: source.relative }),
          Data: archive.toString('base64'),
        },
  );
  const services = plan.services.map((service) =>
    replaced(stack, service, ({ Target }) => byMount.get(`${service.key} ${Target}`)),
  );
  return { ...plan, services, secrets: [...plan.secrets, ...secrets] };
}

function replaced(stack: string, service: ServicePlan, find: (mount: Mount) => Settled | undefined): ServicePlan {
  const { TaskTemplate: task } = service.spec;
  const { Mounts: written = [], Secrets: own = [], ...container } = task.ContainerSpec;
  const Mounts: Mount[] = [];
  const Secrets = [...own];
  const mounts: PlannedMount[] = [];
  for (const mount of written) {
    const found = find(mount);
    // The plan shows what `~` stands for, because that is the home folder on this machine.
    const isExpanded = found?.source.isRelative || found?.source.uses[0].origin.source.startsWith('~');
    if (found === undefined || (found.kind === 'bind' && !isExpanded)) {
      Mounts.push(mount);
      continue;
    }
    const { kind, source, why, boundAt = mount.Source ?? '' } = found;
    const { BindOptions: _, ...common } = mount;
    const backup = source.uses.some(({ use }) => declinesBackup(use)) && { [volumeBackupLabel.name]: 'false' };
    const Labels = stackLabels(stack, { [oneNodeLabel.name]: 'true', ...backup });
    const File = { Name: cleanTarget(mount.Target), UID: '0', GID: '0', Mode: packedMode };
    if (kind === 'files') Secrets.push({ File, SecretID: '', SecretName: source.name });
    else if (kind === 'volume')
      Mounts.push({ ...common, Type: 'volume', Source: source.name, VolumeOptions: { Labels } });
    else Mounts.push({ ...mount, Source: boundAt });
    const what = { files: 'uploaded, read-only', volume: `volume ${source.name}`, bind: `bind of ${boundAt}` }[kind];
    mounts.push({ Source: source.uses[0].origin.source, Target: mount.Target, Kind: kind, Note: `${what}, ${why}` });
  }
  if (mounts.length === 0) return service;
  const ContainerSpec = { ...container, ...nonEmpty({ Mounts, Secrets }) };
  return { ...service, mounts, spec: { ...service.spec, TaskTemplate: { ...task, ContainerSpec } } };
}
