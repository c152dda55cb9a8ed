/** Where a mount differs from what it is under Compose. Each text follows the path. Pure. */

import { listed } from '../../lib/listed.ts';
import { isRecord } from '../../lib/record.ts';
import { databaseAt } from '../../model/data-folders.ts';
import type { Choice, ClusterFacts, Content } from './choose.ts';
import { holdersOf, linesToChoose, mountLine, nodesThatAre } from './choose.ts';
import type { MountSource } from './sources.ts';
import { cleanTarget, contains, isWritten } from './sources.ts';

export function bindWarnings(source: MountSource, { boundAt = source.path }: Choice, cluster: ClusterFacts): string[] {
  const { isRelative, path, uses } = source;
  const isInside = !source.relative.startsWith('..');
  const choices = `write one of:${linesToChoose(source, isWritten(source) ? ['files', 'volume'] : ['files'])}`;
  const instead = isInside && !isRelative ? `write ./${source.relative} in its place` : choices;
  if (boundAt !== path)
    return [`stays bound to ${boundAt} on the nodes, and nothing of this folder is sent. To change that, ${instead}`];
  // Docker's socket has a warning of its own, and the daemon stands in for ours.
  if (uses.every(({ use }) => use.bind?.create_host_path) || /\/(docker|tscluster)\.sock$/.test(path)) return [];
  const isChosen = !isRelative || uses.some(({ use }) => use['x-mount'] ?? use.bind);
  const holders = holdersOf(path, cluster);
  const lacking = nodesThatAre('answered', cluster).filter((name) => !holders.includes(name));
  const outdated = nodesThatAre('outdated', cluster);
  if (holders.length > 0) {
    const isPinned = uses.every(({ entry }) => entry.deploy?.placement?.constraints?.length);
    if (lacking.length === 0 || isPinned) return [];
    return [
      `is missing on ${listed(lacking)}, where no task can start: write deploy: { placement: { constraints: [node.hostname==${holders[0]}] } }`,
    ];
  }
  if (outdated.length > 0)
    return isChosen
      ? []
      : [
          `is bound as ${path}, which the nodes must have. For files that travel and for new volumes, first upgrade tscluster on ${listed(outdated)}`,
        ];
  if (lacking.length === 0) return [];
  const silent = nodesThatAre('silent', cluster);
  const unless = silent.length === 0 ? '' : ` that answers (${listed(silent)} cannot be asked)`;
  return [`is on no node${unless}, so no task can start: create ${path} there, or ${instead}`];
}

export function filesWarnings(source: MountSource, content: Content): string[] {
  if (content === 'text' || content === 'other file' || source.uses.some(({ use }) => use['x-mount'])) return [];
  const advice = developmentAdvice(source);
  if (advice === undefined && !isWritten(source)) return [];
  const choose = `Add :ro if the service only reads it, or else write ${mountLine(source.uses[0], 'volume')}`;
  return [`travels read-only, so writes to it fail. ${advice === undefined ? '' : `${advice}. `}${choose}`];
}

/** Paths inside a folder that has travelled. */
export interface LeftBehind {
  readonly ignored: readonly string[];
  readonly linksOut: readonly string[];
}

/** `others`: the sources that have mounts of their own. */
export function leftBehindWarnings(source: MountSource, left: LeftBehind, others: readonly MountSource[]): string[] {
  const [{ origin, use }] = source.uses;
  const ignored = left.ignored.filter((name) => !others.some(({ path }) => path === `${source.path}/${name}`));
  const line = `${origin.source.replace(/\/$/, '')}/${ignored[0]}:${cleanTarget(`${use.target}/${ignored[0]}`)}:ro`;
  return [
    ...(ignored.length === 0 || use['x-mount']
      ? []
      : [
          `travels without ${listed(ignored)}, which git ignores. Give what the service needs a line of its own: "${line}"`,
        ]),
    ...(left.linksOut.length === 0
      ? []
      : [
          `has links out of the project, which lead to the container's own files: replace ${listed(left.linksOut)} by a copy if that is not meant`,
        ]),
  ];
}

/** For a folder of the service's own build context. */
export function developmentAdvice({ path, uses }: MountSource): string | undefined {
  const isSourceCode = uses.some(({ entry: { build }, use }) => {
    const context = isRecord(build) ? String(build['context']) : '';
    return (
      context.startsWith('/') &&
      !databaseAt(use.target) &&
      (contains(path, context) || (contains(context, path) && !use.read_only))
    );
  });
  return isSourceCode
    ? 'Source code over a built image is a habit of development: the image has it already, if its Dockerfile has a COPY for it. Then remove this line, or move it to compose.override.yaml'
    : undefined;
}

export function ownerWarnings({ uses }: MountSource, content: Content): string[] {
  const user = uses.map(({ entry }) => entry.user).find((name) => name && !/^(0|root|)(:|$)/.test(name));
  if (user === undefined || content === 'missing') return [];
  return [
    `becomes a volume with the owner that ${uses[0].use.target} has in the image, or else root. If user ${user} cannot write there, add "RUN install -d -o ${user.split(':')[0]} ${uses[0].use.target}" to a Dockerfile`,
  ];
}

/**
 * Under Compose, a folder shows what another service writes below it. Here, its services have to
 * mount the inner volume at that place themselves.
 */
export function nestingProblems(inner: MountSource, outer: MountSource): string[] {
  if (inner === outer || !contains(outer.path, inner.path) || inner.uses.some(({ use }) => use['x-mount'])) return [];
  const below = inner.path.slice(outer.path.length);
  const blind = outer.uses.find(
    ({ key, use }) =>
      !inner.uses.some((one) => one.key === key && cleanTarget(one.use.target) === cleanTarget(use.target + below)),
  );
  if (blind === undefined) return [];
  const line = `${inner.uses[0].origin.source}:${cleanTarget(blind.use.target + below)}${blind.use.read_only ? ':ro' : ''}`;
  return [
    `is a volume of its own, so ${blind.key} would not see its files in ${blind.origin.source}. Add "${line}" to the volumes of ${blind.key}, or keep them apart with ${mountLine(inner.uses[0], 'volume')}`,
  ];
}
