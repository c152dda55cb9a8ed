/**
 * Warns of the volumes that an image declares. Usually only a task shows which volumes those are.
 */

import type { ApiContainer } from '../../../client/index.ts';
import { defined } from '../../../lib/defined.ts';
import { printable } from '../../../lib/text.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { predictImageVolume } from '../../../model/volumes/database-servers.ts';
import { hidesDatabase, type LostFolder, listLostFolders } from '../../../model/volumes/lost-folders.ts';
import type { AnonymousVolume } from '../../../model/volumes/volume.ts';
import { describeImageVolume } from '../../../stack/anonymous-volumes.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import { mountsOfSpec } from '../../../stack/mounts/choose.ts';
import type { Context } from '../../context.ts';
import { stackFilters } from '../filters.ts';
import type { Deploy, StackSource } from './plan.ts';

/**
 * Warns of the images' volumes that the stack's present tasks show, before the deploy or after it.
 * The subject of a notice is the same for all tasks of a service, whereas its text is not.
 */
export async function findImageVolumes(
  ctx: Context,
  { stack, plan }: StackSource,
  { operations }: Deploy,
): Promise<readonly Notice[]> {
  const client = await ctx.client();
  // A deploy must not fail for the sake of a warning.
  const containers = await client.containers.list(stackFilters(stack, undefined), { all: true }).catch(() => []);
  const services = operations.filter((one) => one.kind === 'service');
  return plan.services.flatMap(({ key, spec: written }) => {
    const { spec = written, action, existing } = services.findLast(({ name }) => name === written.Name) ?? {};
    const ofSlot = pickSlot(containers.filter(({ Labels }) => Labels['com.docker.swarm.service.name'] === spec.Name));
    const named = [spec, existing?.Spec ?? spec, existing?.PreviousSpec ?? spec].flatMap(mountsOfSpec);
    const listAnonymous = ({ Mounts }: ApiContainer): readonly AnonymousVolume[] =>
      Mounts.flatMap(({ Name: name, Destination: target, DataMovedTo: movedTo }) =>
        name && target !== undefined && !named.some(({ Source }) => Source === name)
          ? { name, target, ...defined({ movedTo }) }
          : [],
      );
    const [latest] = ofSlot;
    const shown = latest === undefined ? [] : listAnonymous(latest);
    const isKnown = latest !== undefined && action === 'unchanged';
    return listImageFolders(spec, shown, isKnown).map((folder) => {
      const listNames = (isRunning: boolean): readonly string[] =>
        ofSlot
          .filter(({ State }) => (State === 'running') === isRunning)
          .flatMap(listAnonymous)
          .flatMap(({ name, target }) => (target === folder.target ? name : []));
      const volumes = { present: listNames(true)[0], earlier: listNames(false) };
      const lines = `services.${key}: ${describeImageVolume(stack, key, folder, volumes)}`.split('\n  ');
      const text = lines.map(printable).join('\n  ');
      return { kind: 'anonymous-volume', text, services: [key], subject: `${key} ${folder.target}` };
    });
  });
}

/**
 * Lists the folders whose files are lost because the image declares a volume there. Unless a task
 * has shown all such volumes (`isKnown`), a volume may also be predicted from the image's name and
 * tag.
 */
function listImageFolders(spec: ServiceSpec, shown: readonly AnonymousVolume[], isKnown: boolean): LostFolder[] {
  const { ContainerSpec: container } = spec.TaskTemplate;
  const target = isKnown ? undefined : predictImageVolume(container.Image);
  const isNew = target !== undefined && !shown.some((one) => one.target === target);
  const predicted = isNew ? listLostFolders(container, [{ target }]).filter(hidesDatabase) : [];
  return [...listLostFolders(container, shown), ...predicted].filter(({ kind }) => kind === 'image');
}

/**
 * Keeps the containers of one replica: a running container first, if there is one, and then the
 * others in the given order, which is newest first.
 */
function pickSlot(containers: readonly ApiContainer[]): readonly ApiContainer[] {
  const readSlot = ({ Labels }: ApiContainer): string | undefined =>
    Labels['com.docker.swarm.task.name']?.replace(/\.\w+$/, '');
  const first = containers.find(({ State }) => State === 'running') ?? containers[0];
  if (first === undefined) return [];
  return [first, ...containers.filter((other) => other !== first && readSlot(other) === readSlot(first))];
}
