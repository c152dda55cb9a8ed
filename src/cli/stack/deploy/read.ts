/** Reads a stack for a deploy, and reports all its obstacles at once, before anything is built. */

import { listed } from '../../../lib/listed.ts';
import { printable } from '../../../lib/text.ts';
import { proxyPortOf } from '../../../model/routes/routing.ts';
import { ownLabels, stackLabel } from '../../../model/services/labels.ts';
import type { Mount } from '../../../model/spec.ts';
import type { Notice } from '../../../stack/deploy/notices.ts';
import { atOnce, attempt } from '../../../stack/file/location.ts';
import type { ReadRequest } from '../../../stack/file/read.ts';
import { loadStack, planBuilds, planStack } from '../../../stack/index.ts';
import { mountsOfSpec } from '../../../stack/mounts/choose.ts';
import { withObstacles } from '../../../stack/obstacles.ts';
import { checkProxyPorts } from '../../../stack/routes.ts';
import type { Context } from '../../context.ts';
import { CliError } from '../../failure.ts';
import { fileNotices, readRequest } from '../load.ts';
import { allVolumes, settleMounts, stackSpecs } from './mounts.ts';
import type { PlanOptions, StackSource } from './plan.ts';

/** Reads and checks the stack, and settles its mounts. Adds to `notices`, also if it fails. */
export async function readStack(
  ctx: Context,
  given: string | undefined,
  options: PlanOptions,
  notices: Notice[],
): Promise<StackSource> {
  if (!['always', 'changed', 'never', undefined].includes(options.resolveImage)) {
    throw new CliError(`Error: Invalid option ${options.resolveImage} for flag --resolve-image`);
  }
  if (given !== undefined) checkedName(given);
  return withObstacles(async (refuse) => {
    const request = { ...readRequest(ctx, options), stack: given, refuse };
    const read = async (how: ReadRequest) => {
      const loaded = await loadStack(how);
      const stack = checkedName(loaded.name());
      return { stack, loaded, plan: await planStack(stack, loaded, options.build) };
    };
    const current = await read(request);
    const released =
      current.loaded.newlyRead.length === 0
        ? undefined
        : await read({ ...request, stack: current.stack, asReleased: true, refuse: atOnce }).catch(() => undefined);
    const losses = released === undefined ? [] : await dataLosses(ctx, released, current);
    const source = released !== undefined && losses.length > 0 ? released : current;
    notices.push(...losses, ...fileNotices(ctx, request, source.loaded), ...checkBuilds(source, options));
    const plan = await settleMounts(ctx, source, notices);
    await checkPorts(ctx, source);
    return { ...source, plan };
  });
}

function checkedName(stack: string | undefined): string {
  if (stack === undefined)
    throw new CliError('Error: the stack has no name: give it as an argument, or write "name: NAME" into the file');
  if (stack.trim() === '' || /['"]/.test(stack))
    throw new CliError(`Error: invalid stack name: ${JSON.stringify(stack)}`);
  return stack;
}

/**
 * Warns if the stack has data in a volume or folder that it mounts only when its files are read as
 * earlier versions read them, as in `released`.
 */
async function dataLosses(
  ctx: Context,
  released: StackSource,
  { stack, plan, loaded }: StackSource,
): Promise<readonly Notice[]> {
  const mountsOf = ({ services }: StackSource['plan']) => services.flatMap(({ spec }) => mountsOfSpec(spec));
  const idOf = ({ Source, Target }: Mount) => `${Source} ${Target}`;
  const kept = new Set(mountsOf(plan).map(idOf));
  const lost = mountsOf(released.plan).filter((mount) => mount.Source && !mount.ReadOnly && !kept.has(idOf(mount)));
  if (lost.length === 0) return [];
  const client = await ctx.client();
  const specs = await stackSpecs(client, stack);
  const held =
    specs.length > 0
      ? specs.flatMap(mountsOfSpec).map(({ Source }) => Source)
      : (await allVolumes(client))
          .filter(({ Labels }) => (Labels?.[stackLabel] ?? stack) === stack)
          .map(({ Name }) => Name);
  const name = lost.find(({ Source }) => held.includes(Source))?.Source;
  if (name === undefined) return [];
  const variables = listed(loaded.newlyRead);
  const warning = `Reading the stack without ${variables}, as earlier versions did: otherwise it would lose its data in "${name}". To read it as docker compose does, write that name into the file, or set ${variables} in the shell`;
  return [{ kind: 'earlier-reading', text: printable(warning) }];
}

function checkBuilds({ stack, loaded }: StackSource, { build }: PlanOptions): readonly Notice[] {
  const keys = Object.entries(loaded.file.services).flatMap(([key, entry]) =>
    entry['build'] === undefined ? [] : key,
  );
  if (keys.length === 0) return [];
  if (build !== true)
    return [{ kind: 'not-built', text: `Not building ${keys.join(', ')}: only "stack deploy --build" builds` }];
  attempt(loaded.refuse, () => planBuilds(stack, loaded));
  return [];
}

/**
 * Refuses the published ports that the proxy of the routes needs. The leader checks this too, but
 * stops at the first service.
 */
async function checkPorts(ctx: Context, { stack, loaded, plan }: StackSource): Promise<void> {
  if (!plan.services.some(({ spec }) => proxyPortOf(spec) !== undefined)) return;
  const routed = await (await ctx.client()).services.list({ label: [ownLabels.routes.name] });
  const others = routed.map(({ Spec }) => Spec).filter(({ Labels }) => Labels[stackLabel] !== stack);
  checkProxyPorts(plan.services, others, loaded.refuse);
}
