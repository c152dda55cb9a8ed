/**
 * A deploy's exit code, its row in `stack history` and what runs must agree. A deploy answers for the
 * stack until the next request for code or the next rollback, and each list has ten minutes after its last one.
 *
 * The exceptions are the manual's. The exit code says nothing after `--detach` or a failed lookup.
 * A service that is stopped or has no replicas shows its code only later. And a service that the
 * deploy has written may recover.
 */
import { type Command, down, type Ending, type HistoryRow, type List, type Outcome } from './list.ts';
import { listServing } from './mixes.ts';
import { type Finding, findDependency, hasFailedLookup, type InStep, listCommands, listEvents } from './timeline.ts';

const tenMinutes = 600;

interface Deploy extends InStep<Command> {
  readonly list: List;
  readonly ending: Ending;
  /** The number of its row. Undefined: it has none. */
  readonly number: number | undefined;
  /** The steps after which it answers for the stack. */
  readonly span: readonly number[];
}

type Complaint = readonly [at: number, text: string];

export function checkAgreement(list: List, ending: Ending): Finding[] {
  return listDeploys(list, ending).flatMap((deploy) =>
    [checkExit, checkRunning, checkLateStarts]
      .flatMap((check) => check(deploy).slice(0, 1))
      .map(([at, text]) => ({ at, check: 'agreement', text: `the deploy of step ${deploy.step + 1} ${text}` })),
  );
}

function listDeploys(list: List, ending: Ending): Deploy[] {
  const commands = listCommands(ending);
  return commands.flatMap((command, index) => {
    if (command.file === undefined) return [];
    const findLast = (rows: readonly HistoryRow[] = []) =>
      Math.max(1, ...rows.filter(({ By }) => By !== '(by hand)').map(({ Deploy }) => Number(Deploy)));
    const last = findLast(command.history);
    const number = last > findLast(ending.outcomes[command.step - 1]?.history) ? last : undefined;
    const next = commands.slice(index + 1).find(({ line }) => /deploy|rollback|^service update/.test(line));
    const span = [...ending.outcomes.keys()].slice(command.step, next?.step);
    return { ...command, list, ending, number, span };
  });
}

/** Returns `worked`, `failed` or `unfinished`. Undefined: the deploy has no row. */
function readOutcome({ number }: Deploy, history: readonly HistoryRow[]): string | undefined {
  return history.find(({ Deploy }) => Number(Deploy) === number)?.Outcome.match(/worked|failed|unfinished/)[0];
}

function isDetached({ line }: Deploy): boolean {
  return line.endsWith(' -d');
}

/** Whether a command has stopped one of the stack's services before the deploy, or during a detached one. */
function meetsStop(deploy: Deploy): boolean {
  const during = deploy.ending.outcomes[deploy.step].commands.map(({ after }) => after);
  return [deploy.before, ...during].some((specs) => Object.values(specs).some(({ isStopped }) => isStopped));
}

/** Whether the service was to run no container during the deploy. */
function isIdle({ file, before, ending, step }: Deploy, key: string): boolean {
  const isOff = ['stopped', 'zero'].includes(ending.outcomes[step].serving[key]);
  return key === 'cron' || isOff || before[key]?.isStopped === true || file[key].replicas === 0;
}

/** Whether the service had no task, and may end: its first task then counts as a one-time command. */
function hasRunOnce({ list, ending, step, before, file }: Deploy, key: string): boolean {
  const { events } = ending.outcomes[step];
  const hasCompleted = events.some((one) => one.does === 'completes' && one.image === file[key].image);
  return before[key]?.replicas === 0 && ['no', 'on-failure'].includes(list.services[key].restart) && hasCompleted;
}

/** Lists the services that serve nothing or something else than the deploy's image, though they are on. */
function listBehind({ file }: Deploy, outcome: Outcome): string[] {
  const on = Object.keys(outcome.serving).filter((key) => !['stopped', 'zero'].includes(outcome.serving[key]));
  return on.filter((key) => `${[...new Set(listServing(outcome, key))]}` !== file[key]?.image);
}

/** Compares the exit code with the history, and with what the deploy's own step has left. */
function checkExit(deploy: Deploy): Complaint[] {
  const { list, ending, step, code, file } = deploy;
  if (isDetached(deploy) || hasFailedLookup(list, deploy)) return [];
  const stored = readOutcome(deploy, deploy.history);
  const isUntried = code === 0 && stored === 'unfinished' && meetsStop(deploy);
  if (stored !== (code === 0 ? 'worked' : 'failed') && !isUntried)
    return [[step, `exits with ${code}, but its row says ${stored ?? 'nothing'}`]];
  const outcome = ending.outcomes[step];
  const stale = Object.keys(outcome.serving).filter(
    (key) => listServing(outcome, key).length > 0 && !outcome.serving[key].endsWith(` ${file[key].password}`),
  );
  if (code === 0) return stale.map((key) => [step, `exits with 0, but ${key} serves ${outcome.serving[key]}`]);
  const hasMigrated = outcome.events.some(({ does, image }) => does === 'completes' && image === file.migrate.image);
  const isReached = Object.values(outcome.addresses).every(({ key, isServed }) => key === undefined || isServed);
  const isDenied = list.steps[step].actions.some(({ does }) => does === 'deny');
  const isWhole = hasMigrated && isReached && !isDenied && stale.length + listBehind(deploy, outcome).length === 0;
  return isWhole ? [[step, 'exits with 1, but all its services serve']] : [];
}

/** Compares the history with what runs, after each step for which the deploy answers. */
function checkRunning(deploy: Deploy): Complaint[] {
  const { list, ending, step, code, span } = deploy;
  if (hasFailedLookup(list, deploy)) return [];
  const hasPassed = code === 0 && !isDetached(deploy);
  return span.flatMap((at): Complaint[] => {
    const outcome = ending.outcomes[at];
    const stored = readOutcome(deploy, outcome.history);
    if (hasPassed && stored === 'failed' && !meetsStop(deploy)) return [[at, 'has exited with 0, and is now failed']];
    if (stored === 'unfinished' && at > step && outcome.seconds >= tenMinutes && !meetsStop(deploy))
      return [[at, 'is unfinished after ten minutes']];
    if (stored !== 'worked' && !(hasPassed && !meetsStop(deploy))) return [];
    // A password that is mistyped or revoked later is no fault of the deploy.
    const actions = list.steps.slice(step + 1, at + 1).flatMap((one) => one.actions);
    const mayBeDown = actions.some(({ does }) => does === 'refuse');
    return listBehind(deploy, outcome)
      .filter(
        (key) => !isIdle(deploy, key) && !((mayBeDown || hasRunOnce(deploy, key)) && outcome.serving[key] === down),
      )
      .map((key) => [at, `counts as worked, but ${key} is ${outcome.serving[key]}`]);
  });
}

/** Finds code of a failed deploy that first starts after the failure, before anybody has asked for it again. */
function checkLateStarts(deploy: Deploy): Complaint[] {
  const { list, ending, file, code, span } = deploy;
  const events = listEvents(ending);
  const seen = span.find((at) => readOutcome(deploy, ending.outcomes[at].history) === 'failed');
  if (code === 0 && seen === undefined) return [];
  const isLate = ({ at, step }: (typeof events)[number]) => (code === 0 ? step > seen : at > deploy.exitedAt);
  const hasDone = (does: string, key: string) =>
    events.some((one) => one.does === does && one.key === key && one.image === file[key].image && !isLate(one));
  const isDenied = list.steps[deploy.step].actions.some(({ does }) => does === 'deny');
  // The deploy has written such a service before it failed, unless that had to wait for the migration.
  // A deploy to stopped services, the migration among them, takes effect at their start.
  const isPrepared = hasDone('completes', 'migrate') || deploy.before.migrate.isStopped === true;
  // A new service is written at once, and its first task waits for a site that is stopped.
  const isKeptBack = isDenied || deploy.before.web.isStopped === true;
  const mayBeWritten = (key: string) =>
    (isIdle(deploy, key) || (isKeptBack && key === 'added')) &&
    (findDependency(list, key, 'migrate') !== 'required' || isPrepared);
  const again = listCommands(ending).filter(({ beganAt }) => beganAt > deploy.beganAt);
  return Object.entries(file).flatMap(([key, { image }]) => {
    const first = events.find((one) => one.key === key && one.image === image);
    if (first === undefined || !isLate(first) || ending.first[key]?.image === image || mayBeWritten(key)) return [];
    if (deploy.before[key]?.image === image) return [];
    const asks = (one: Command) => one.file?.[key]?.image === image || one.line.endsWith(`--to ${deploy.number} shop`);
    if (again.some((one) => one.beganAt <= first.at && asks(one))) return [];
    return [[first.step, `has failed, but ${key} starts ${image} afterwards`] as const];
  });
}
