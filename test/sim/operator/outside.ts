/** What is outside the cluster: the repository of backups, and the receivers of notifications. */
import { sleep } from '../../../src/lib/clock.ts';
import type { WebAnswer, WebRequest } from '../../../src/manager/internet.ts';
import type { Labels } from '../../../src/model/spec.ts';
import type { ProcessClock } from '../process-clock.ts';
import { SimRepository } from '../repository.ts';
import type { Overlaps } from './overlaps.ts';
import type { Terminal } from './terminal.ts';

const password = 'swordfish';
const secrets = {
  'backup-to': `RESTIC_REPOSITORY=rest:https://backups.test\nRESTIC_PASSWORD=${password}\n`,
  notify: `https://chat.test/${password}`,
  'notify-ping': `https://monitor.test/${password}`,
};
const faultMs = [1_000, 10_000] as const;

export class Outside {
  readonly repository: SimRepository;
  readonly #terminal: Terminal;
  readonly #overlaps: Overlaps;
  #status = 200;
  #messages = 0;

  constructor(terminal: Terminal, overlaps: Overlaps) {
    this.#terminal = terminal;
    this.#overlaps = overlaps;
    this.repository = new SimRepository(terminal.world);
    this.repository.add({ host: 'tscluster-other', path: '/volume-data.tar', tags: ['tscluster=1'] }, Buffer.of());
    for (const manager of terminal.world.managers)
      manager.internet = (clock) => ({
        repositoryOf: () => this.repository.open(clock),
        send: (request) => this.#receive(request, clock),
        addresses: async () => [],
      });
  }

  /** Before the faults. */
  async connect(): Promise<void> {
    const labels = { 'tscluster.backup-keep': '1d', 'tscluster.backup-schedule': '* * * * *' };
    for (const [Name, text] of Object.entries(secrets)) {
      const spec = { Name, Labels: {}, Data: btoa(text) };
      await this.#terminal.call(`create the secret ${Name}`, 'secret.create', { spec });
      Object.assign(labels, { [`tscluster.${Name}`]: Name });
    }
    if (!(await this.configure(labels))) this.#terminal.world.fail('backups and notifications cannot be set up');
  }

  /** A test message must arrive. Then they end, since a late one would keep the store from coming to rest. */
  async endNotifications(): Promise<void> {
    const before = this.#messages;
    await this.#terminal.call('test the notifications', 'cluster.testNotify', {});
    if (this.#messages === before) this.#terminal.world.fail('the receiver gets no test message');
    await this.configure({ 'tscluster.notify': '', 'tscluster.notify-ping': '' });
  }

  async configure(labels: Labels): Promise<boolean> {
    const cluster = this.#terminal.view?.cluster();
    if (cluster === undefined) return false;
    const kept = Object.entries({ ...cluster.spec.Labels, ...labels }).filter(([, value]) => value !== '');
    const spec = { ...cluster.spec, Labels: Object.fromEntries(kept) };
    const keep = { rotateWorkerToken: false, rotateManagerToken: false, rotateUnlockKey: false };
    const request = { version: cluster.meta.version, spec, ...keep };
    return (await this.#terminal.call(`set ${Object.keys(labels).join()}`, 'cluster.update', request)) === 'done';
  }

  /** The repository, the receiver or the disk of a node's volumes fails for a while. */
  fail(): void {
    const terminal = this.#terminal;
    const { world } = terminal;
    const host = terminal.pick(world.agents);
    const dice = terminal.between(1, 5);
    if (dice === 1) this.#status = 500;
    else if (dice < 4) this.repository.fault = terminal.pick(['stalls', 'fails', 'full', 'damaged'] as const);
    else if (host !== undefined) host.volumes.fault = terminal.pick(['full', 'corrupt'] as const);
    world.trace(`fault of ${dice === 1 ? 'the receiver' : dice < 4 ? 'the repository' : `the disk of ${host?.name}`}`);
    world.clock.timer(terminal.between(...faultMs), () => this.heal());
  }

  heal(): void {
    this.#status = 200;
    this.repository.fault = undefined;
    for (const { volumes } of this.#terminal.world.agents) volumes.fault = undefined;
  }

  async #receive({ body }: WebRequest, clock: ProcessClock): Promise<WebAnswer> {
    const { world } = this.#terminal;
    if (body !== undefined) {
      this.#messages += 1;
      world.trace(`notification: ${body}`);
      if (body.includes(password)) world.fail(`a notification has a secret: ${body}`);
      if (this.#status === 200) world.silence.heard(JSON.parse(body).text);
      else world.silence.refused();
      this.#overlaps.look({ notification: true });
    }
    await sleep(clock, 50);
    return { status: this.#status, body: '', header: () => undefined };
  }
}
