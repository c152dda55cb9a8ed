/**
 * Finds the rollbacks that leave a stack on a mix of releases without saying so. It reads the list
 * and one build's ending, and never the stack's history.
 */
import type { Command, Ending, List, Outcome, Rollback } from './list.ts';

/** The image of each service. */
type Release = Outcome['images'];

/** The lines under `Not undone` that speak of something else than a service's code. */
const otherTopics =
  /^Not undone: (the (name|data|migration)|what the job|what a change by hand)|keeps the updated content/;

/** The command has changed nothing, or says that it ends on no single deploy. */
const namesMix = /^Not rolling back|nothing was rolled back|^Not undone: deploy \d+ has served only in part/;

function isByHand({ line }: Command): boolean {
  return /^service (update|rollback)/.test(line);
}

function asksForCode(command: Command): boolean {
  return command.file !== undefined || isByHand(command);
}

/** Lists the images of the first file, and of the file after each step up to `at`. */
function listFiles({ services, steps }: List, at: number): Release[] {
  const readImages = (entries: object) => Object.entries(entries).map(([key, { image }]) => [key, image]);
  const files = [Object.fromEntries(readImages(services))];
  for (const { actions } of steps.slice(0, at + 1)) {
    const changes = actions.flatMap(({ changes = {} }) => readImages(changes));
    files.push({ ...files.at(-1), ...Object.fromEntries(changes) });
  }
  return files;
}

/** Whether the command has said that it returns the service to a state between two deploys. */
function isApart({ told }: Rollback, key: string): boolean {
  return told.some((line) => new RegExp(`^Not undone: what a change by hand .*\\bshop_${key}\\b`).test(line));
}

/**
 * Lists what a user has asked for up to a step: each file, and the stack after each change by hand.
 * The services that the step's rollback names as apart may have what they had before a deploy.
 */
function listReleases(list: List, { outcomes }: Ending, at: number): Release[] {
  const byHand = outcomes.slice(0, at).filter(({ commands }) => commands.some(isByHand));
  const asked = [...listFiles(list, at), ...byHand.map(({ images }) => images)];
  const apart = outcomes
    .slice(0, at)
    .filter((_, earlier) => list.steps[earlier + 1].actions.some(({ does }) => does === 'deploy'))
    .map(({ images }) => Object.entries(images).filter(([key]) => isApart(outcomes[at].rollback, key)));
  return [...asked, ...asked.flatMap((release) => apart.map((own) => ({ ...release, ...Object.fromEntries(own) })))];
}

/** Lists the images that serve in a service. None: it is down, stopped or at 0 replicas. */
export function listServing({ serving }: Outcome, key: string): string[] {
  return serving[key]?.match(/[\w-]+:\d+/g) ?? [];
}

/** Whether the command has said that the service keeps its code. */
function isNamed({ told }: Rollback, key: string): boolean {
  const name = new RegExp(`^Not undone: .*\\bshop_${key}\\b`);
  return told.some((line) => name.test(line) && !otherTopics.test(line));
}

/** Whether each service has the release in its spec, and with `mustServe` in its containers too. */
function hasRelease(outcome: Outcome, rollback: Rollback, release: Release, mustServe: boolean): boolean {
  // No rollback runs a migration again.
  const keys = Object.keys(outcome.images)
    .filter((key) => key !== 'migrate' && !isNamed(rollback, key))
    .filter((key) => key in release || !isApart(rollback, key));
  return keys.every((key) =>
    [outcome.images[key], ...(mustServe ? listServing(outcome, key) : [])].every((image) => image === release[key]),
  );
}

/**
 * Lists the steps after which the stack has an unnamed mix. A rollback answers for the stack until
 * the next request for code or the next rollback.
 */
export function listMixes(list: List, ending: Ending): number[] {
  return ending.outcomes.flatMap(({ code, rollback, commands }, at) => {
    // The advice of the rollback has led on to that of a service.
    if (commands.some(isByHand)) return [];
    if (rollback === undefined || rollback.told.some((line) => namesMix.test(line))) return [];
    const releases = listReleases(list, ending, at);
    for (const [later, outcome] of [...ending.outcomes.entries()].slice(at)) {
      if (later > at && (outcome.rollback !== undefined || outcome.commands.some(asksForCode))) break;
      // A command that has failed has named the services that it could not move.
      if (!releases.some((release) => hasRelease(outcome, rollback, release, code === 0))) return [later];
    }
    return [];
  });
}
