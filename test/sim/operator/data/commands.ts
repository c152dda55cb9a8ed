/**
 * A further operator, who keeps changing how a stack's only service mounts its data, with each
 * client. `Tokens` judges what the tasks find. This checks that an unchanged file and a return to
 * the last size are never refused, and that a refusal's printed flag passes.
 */
import { sleep } from '../../../../src/lib/clock.ts';
import { ClusterError } from '../../../../src/lib/errors.ts';
import type { Service } from '../../../../src/model/objects.ts';
import type { Answer, Terminal } from '../terminal.ts';
import { brokenImages, imageVolumes, mountKinds, type Release, writesTokens } from './applications.ts';
import {
  changeSpec,
  describeFile,
  formatFile,
  leaveLabel,
  listUpdateFlags,
  nameSource,
  type StackFile,
  stackLabel,
} from './requests.ts';

/** Both can have a service of the same name. */
export const stacks = ['shop', 'shop_eu'];
export const serviceNames = ['shop_eu_a', 'shop_eu_b'];

export type Edit = Partial<Release & Pick<StackFile, 'stack' | 'replicas' | 'isSticky'>>;

export interface Manner {
  readonly client?: 'stack deploy' | 'service update' | 'docker';
  /** What the operator names from the start. */
  readonly leaves?: readonly string[];
  /** The operator answers a refusal with the flag that it prints. */
  readonly consents?: boolean;
  /** The service that has left the file is removed by hand. */
  readonly keepsStrays?: boolean;
}

/** A refusal may name a volume that was first written this long before. */
const newsMs = 6_000;

export class DataCommands {
  readonly #terminal: Terminal;
  #file: StackFile;
  /** The file of the last deploy, unless another command has changed the service since. */
  #deployed: string | undefined;
  #count = 0;

  constructor(terminal: Terminal, release: Release) {
    this.#terminal = terminal;
    this.#file = { stack: stacks[0], number: 0, release, replicas: 1, isSticky: true };
    const binds = mountKinds.filter(({ type }) => type === 'bind');
    for (const { executor, volumes } of terminal.world.agents) {
      for (const image of brokenImages) executor.failImage(image, new ClusterError('not_found', 'No such image'));
      for (const [image, declared] of imageVolumes) volumes.disk.imageVolumes.set(image, declared);
      for (const stack of stacks) for (const bind of binds) volumes.paths.add(nameSource(stack, bind));
    }
  }

  /** The operator keeps the file in step with what the cluster has. */
  get file(): StackFile {
    const stack = this.#listServices()[0]?.spec.Labels[stackLabel] ?? this.#file.stack;
    return this.#terminal.world.tokens.getState(stack).file ?? this.#file;
  }

  get service(): Service | undefined {
    return this.#listServices().find(({ spec }) => spec.Name === this.file.release.name);
  }

  /** Whether neither stack has a service. */
  get isRemoved(): boolean {
    return this.#terminal.view !== undefined && this.#listServices().length === 0;
  }

  /** Changes the file, and sends it. Only `stack deploy` sends more than the image, the variables and the mounts. */
  async change(edit: Edit, manner: Manner = {}): Promise<Answer> {
    const { world } = this.#terminal;
    const { stack = this.file.stack, replicas = this.file.replicas, isSticky = this.file.isSticky, ...rest } = edit;
    const isNew = Object.keys(rest).length > 0 || stack !== this.file.stack;
    const release = isNew && { number: ++this.#count, release: { ...this.file.release, ...rest } };
    const file = { ...this.file, stack, replicas, isSticky, ...release };
    const wasCalm = world.calm;
    const first = await this.#send(file, manner.leaves ?? [], manner);
    const names = [...first.said.matchAll(/--leave-volume[ =]'?([^\s']+)/g)].flatMap(([, list]) =>
      list.split(/[,.]/).filter(Boolean),
    );
    if (first.outcome !== 'refused' || names.length === 0 || manner.consents !== true) return first;
    const second = await this.#send(file, [...new Set(names)], manner);
    const isSteady = wasCalm && world.calm && world.tokens.lastFirstWriteAt + newsMs < world.clock.monotonic();
    // The flag does not answer what the first refusal has said of a second server, or of a site's downtime.
    const isOther = !second.said.includes('--leave-volume') && /two database servers|would be down/i.test(first.said);
    if (isSteady && !isOther) this.#expectPass(`the printed flag for ${names.join(', ')}`, second);
    return second;
  }

  /** Deploys the file as it is, with the replicas that the service last had. */
  async repeat(): Promise<void> {
    const { tokens } = this.#terminal.world;
    const { size } = tokens.getState(this.file.stack);
    const file = { ...this.file, replicas: size };
    // A consent whose release has never run leaves nothing, so it ends with its service.
    const isKnown = this.service !== undefined || (this.#deployed === formatFile(file) && tokens.hasRun(file));
    const isServerRisk = this.file.replicas === 0 && size > 1 && this.#deployed !== formatFile(file);
    const answer = await this.#send(file, [], {});
    if (isKnown && !(isServerRisk && /two database servers/i.test(answer.said)))
      this.#expectPass('an unchanged file', answer);
  }

  scale(replicas: number): Promise<Answer> {
    return this.#run(`service scale -d ${this.file.release.name}=${replicas}`);
  }

  /** Scales the service to 0 and back, as for maintenance. */
  async pause(meanwhile: () => Promise<unknown>): Promise<void> {
    const { replicas, number } = this.file;
    if ((await this.scale(0)).outcome !== 'done') return;
    await meanwhile();
    const answer = await this.scale(replicas);
    if (number === this.file.number || !/two database servers/i.test(answer.said))
      this.#expectPass(`the return to ${replicas} replicas`, answer);
  }

  async act(verb: 'stop' | 'start' | 'restart'): Promise<void> {
    const answer = await this.#run(`service ${verb} -d ${this.file.release.name}`);
    if (answer.said.includes('--leave-volume')) this.#expectPass(`service ${verb}`, answer);
  }

  async rollBack(of: 'service' | 'stack' = 'service'): Promise<void> {
    const { tokens } = this.#terminal.world;
    const { stack, release } = this.file;
    const wasExpected = tokens.expectsRollback;
    tokens.expectsRollback = true;
    this.#deployed = undefined;
    const answer = await this.#run(`${of} rollback -d ${of === 'stack' ? stack : release.name}`);
    tokens.expectsRollback = wasExpected || answer.outcome === 'unknown';
    if (answer.said.includes('--leave-volume')) this.#expectPass('a rollback', answer);
  }

  /** Removes the stack, and tries again until its service is gone. */
  async remove(flag: '' | '--detach=false' | '--volumes' = ''): Promise<void> {
    const { world } = this.#terminal;
    const { stack } = this.file;
    for (let tries = 0; !this.isRemoved && tries < 3; tries++) {
      if (flag === '--volumes') world.tokens.deleting(stack);
      await this.#run(`stack rm --timeout 15s ${flag} ${stack}`);
      if (flag === '--volumes') world.tokens.deleting(stack);
      await sleep(world.clock, 100);
    }
  }

  #listServices(): readonly Service[] {
    return [...(this.#terminal.view?.list('service') ?? [])].filter(({ spec }) => writesTokens(spec.Labels));
  }

  #run(line: string, stdin?: string): Promise<Answer> {
    return this.#terminal.world.commandLine.run(line, stdin);
  }

  async #send(file: StackFile, leaves: readonly string[], manner: Manner): Promise<Answer> {
    const { client = 'stack deploy', keepsStrays = false } = manner;
    const { tokens } = this.#terminal.world;
    const [before, service] = [this.file.release, this.service];
    const flags = leaves.map((name) => `--leave-volume ${name}`).join(' ');
    if (client === 'docker' && service !== undefined) return this.#sendAsDocker(service, file, leaves);
    tokens.sending(file, leaves);
    if (client === 'service update' && service !== undefined) {
      this.#deployed = undefined;
      const changes = listUpdateFlags(file, before).join(' ');
      return this.#run(`service update -d --no-resolve-image ${changes} ${flags} ${before.name}`);
    }
    this.#terminal.world.trace(`operator: has the file ${describeFile(file)}`);
    const line = `stack deploy -d --resolve-image never ${keepsStrays ? '' : '--prune'} ${flags} -c - ${file.stack}`;
    const answer = await this.#run(line, formatFile(file));
    if (answer.outcome === 'refused') return answer;
    this.#file = file;
    this.#deployed = answer.outcome === 'done' ? formatFile(file) : undefined;
    if (keepsStrays && this.file.release.name !== before.name) await this.#run(`service rm ${before.name}`);
    return answer;
  }

  /** The label stays in the spec, where it is a standing consent. */
  #sendAsDocker({ id, meta, spec: before }: Service, file: StackFile, added: readonly string[]): Promise<Answer> {
    const leaves = [...(before.Labels[leaveLabel]?.split(',') ?? []), ...added];
    const spec = changeSpec(before, file, leaves);
    this.#terminal.world.tokens.sending(file, leaves);
    this.#deployed = undefined;
    const what = `docker service update, leaving [${leaves.join()}], to ${describeFile(file)}`;
    if (this.#terminal.world.leader()?.process?.clock.frozen !== false)
      return Promise.resolve({ outcome: 'unknown', said: 'nobody leads' });
    return this.#terminal.attempt(what, (backend) =>
      backend.call('service.update', { id, version: meta.version, spec }),
    );
  }

  #expectPass(what: string, { outcome, said }: Answer): void {
    const { world } = this.#terminal;
    if (outcome !== 'refused' || /out of sequence/i.test(said) || Number.isFinite(world.msSinceRecovery)) return;
    world.violate({ invariant: 'blocks', text: `${what}: ${said.trim()}` });
  }
}
