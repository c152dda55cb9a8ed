/**
 * Draws a stack and a list of commands from a seed. Nothing here looks at a cluster, so every
 * release gets the same list. An image's tag is its release, and `web:3` needs the schema of `once:3`.
 */
import { between, type Random, seededRandom } from '../../../src/lib/random.ts';
import { type Action, domain, type List, publishedPort, type Step } from './list.ts';

const stepsMin = 8;
const tenMinutes = 600;
const healthy = { condition: 'service_healthy' };
const completed = { condition: 'service_completed_successfully' };
/** The services whose programs end by themselves, with the names of their images. */
const shortImages = { migrate: 'once', cron: 'tick', setup: 'tick' };
const passwordUsers = ['web', 'worker', 'cron', 'tool', 'added'];
/** The replicas of `web` share their volume. That of `worker` says nothing about a second one. */
const volumes = { data: {}, uploads: { 'x-one-node': true }, files: {} };

/** A failed deploy ships no password, and the user has revoked the old one all the same. */
const catchUp: Action = { does: 'catch up on the password' };

export function drawList(seed: number): List {
  const drawing = new Drawing(seededRandom(seed));
  return { timing: seed, looksUp: drawing.looksUp, services: drawing.services, volumes, steps: drawing.drawSteps() };
}

function run(line: string, stdin?: string): Action {
  return { does: 'run', line, stdin };
}

function update(key: string, flags: string): Action {
  return { does: 'update', key, flags };
}

function wait(seconds: number): Action {
  return { does: 'wait', seconds };
}

/** By its name, how a kind of step is drawn. Most give the actions of one step, and some those of several. */
type Kinds = Record<string, () => Action[][]>;

/** Which service has the stack's route and published port, and where they lead. */
interface Entrance {
  readonly key: string;
  readonly hasPassword: boolean;
  /** The port of the containers. */
  readonly port: number;
}

class Drawing {
  readonly services: Record<string, object>;
  readonly looksUp: boolean;
  readonly #random: Random;
  /** What all servers share. */
  readonly #server: object;
  /** The key that sets the progress deadline, or nothing for the default. */
  readonly #deadline: object;
  /** Outlasts the back-off of a task that has crashed for some deadlines. That ends at five minutes. */
  readonly #mendSeconds: number;
  /** The services that a release changes. */
  readonly #keys: string[];
  /** Whether the stack has a route, and a published port. */
  readonly #has: { readonly route: boolean; readonly port: boolean };
  #entrance: Entrance = { key: 'web', hasPassword: false, port: 80 };
  #tag = 1;
  #password = 'first';
  #awaitsMend = false;

  constructor(random: Random) {
    this.#random = random;
    const update_config = {
      monitor: '1s',
      order: this.#pick('start-first', 'stop-first'),
      failure_action: this.#pick('rollback', 'pause', 'pause'),
    };
    this.looksUp = this.#pick(true, false);
    // Only a long deadline shows a command that waits it out, and a written one turns some verdicts off.
    const deadline = this.#pick('12s', '12s', '12s', '80s', undefined, undefined);
    this.#deadline = deadline === undefined ? {} : { 'x-progress-deadline': deadline };
    this.#mendSeconds = deadline === '12s' ? 70 : 310;
    this.#server = {
      healthcheck: { test: ['CMD', 'true'] },
      ...this.#deadline,
      'x-drain-delay': '0s',
      stop_grace_period: '1s',
      deploy: { update_config, rollback_config: { monitor: '1s' } },
    };
    this.#has = { route: this.#pick(true, true, true, false), port: this.#pick(true, false) };
    this.#entrance = { ...this.#entrance, hasPassword: this.#pick(true, false, false) };
    this.services = this.#drawServices();
    this.#keys = Object.keys(this.services).filter((key) => key !== 'db');
  }

  /** Each list has the kinds of two subjects only, so that it repeats and combines them. */
  drawSteps(): Step[] {
    const subjects = [
      this.#listPasswordKinds,
      this.#listPauseKinds,
      this.#listHandKinds,
      this.#listMishapKinds,
      this.#listAddressKinds,
    ];
    const chosen = [this.#pick(...subjects), this.#pick(...subjects)].map((list) => Object.keys(list.call(this)));
    const kinds = Object.assign(this.#listReleaseKinds(), ...subjects.map((list) => list.call(this)));
    const steps: Step[] = [];
    const add = (kind: string) => steps.push(...kinds[kind]().map((actions) => ({ kind, actions })));
    // A rollback needs a history, and goes wrong most often right after another command.
    for (const kind of this.#pick([], ['good deploy'], ['good deploy'], ['stop', 'good deploy'])) add(kind);
    while (steps.length < stepsMin) {
      add(this.#pick(...this.#pick(['good deploy', 'failing deploy', 'failing deploy'], ...chosen)));
      const mayHaveFailed = /failing|mistyped|crashes|any order|exits|pulled|another port/.test(steps.at(-1).kind);
      const sequel = this.#pick(
        'rollback',
        undefined,
        mayHaveFailed ? this.#pick('advice', 'ten minutes', 'restart') : undefined,
      );
      if (sequel !== undefined) add(sequel);
      // The next deploy would hide what the last failure has left behind.
      if (this.#awaitsMend && this.#pick(true, false)) add('mend');
    }
    // The end brings out what has been waiting: for a mend, a start, a replica, or ten minutes.
    if (this.#awaitsMend) add('mend');
    steps.push({ kind: 'start', actions: [catchUp, run('stack start shop')] });
    if (this.services.tool) steps.push({ kind: 'scale', actions: [run('service scale shop_tool=1')] });
    return [...steps, { kind: 'night', actions: [wait(tenMinutes), { does: 'pass the night' }] }];
  }

  #drawServices(): Record<string, object> {
    const db = this.#pick({ db: healthy }, {}, { db: { condition: 'service_started' } });
    const [needs, mayNeed] = [{}, { required: false }].map((more) => ({ migrate: { ...completed, ...more }, ...db }));
    const short = { image: 'once:1', ...this.#deadline, depends_on: { db: healthy } };
    const monitored = { deploy: { update_config: { monitor: '1s' } } };
    const migration = this.#pick({ restart: 'no', ...monitored }, monitored, { deploy: { mode: 'replicated-job' } });
    const job = { mode: 'replicated-job', restart_policy: { condition: 'none' } };
    const extras = {
      cron: { ...short, image: 'tick:1', depends_on: needs, secrets: ['pw'], 'x-schedule': '0 3 * * *', deploy: job },
      tool: this.#describeServer('tool:1', this.#drawNeedsOfExtra(needs), { replicas: 0 }),
      // Its first run has to end too, and only `once` does so before the player takes over.
      setup: { ...short, restart: this.#pick('no', 'on-failure'), ...monitored },
    };
    const restart = this.#pick({}, {}, { restart: 'no' }, { restart: 'on-failure' });
    const files = this.#pick({}, {}, { web: { volumes: ['uploads:/up'] } }, { worker: { volumes: ['files:/files'] } });
    return {
      db: this.#drawDatabase(),
      migrate: { ...short, ...migration, ...this.#pick({}, { secrets: ['pw'] }) },
      web: {
        ...this.#describeServer('web:1', needs, { replicas: this.#pick(1, 2, 3) }),
        ...files.web,
        ...this.#describeAddresses('web'),
      },
      worker: {
        ...this.#describeServer('worker:1', this.#pick(needs, needs, needs, mayNeed)),
        ...restart,
        ...files.worker,
      },
      ...this.#pick({}, { cron: extras.cron }),
      ...this.#pick({}, { tool: extras.tool }),
      ...this.#pick({}, {}, {}, { setup: extras.setup }),
    };
  }

  #drawDatabase(): object {
    const deploy = { ...this.#server.deploy, restart_policy: { delay: '8s' } };
    const plain = { ...this.#server, image: 'pg:1', deploy };
    // Two servers must not run on one folder.
    const alone = { ...deploy, update_config: { ...deploy.update_config, order: 'stop-first' } };
    return this.#pick(plain, { ...plain, volumes: ['data:/var/lib/postgresql/data'], deploy: alone });
  }

  #drawNeedsOfExtra(needs: object): object {
    return this.#pick(needs, needs, { web: healthy }, { web: { ...healthy, required: false } });
  }

  #describeServer(image: string, depends_on: object, deploy: object = {}): object {
    return { ...this.#server, image, depends_on, secrets: ['pw'], deploy: { ...this.#server.deploy, ...deploy } };
  }

  #describeAddresses(key: string, { key: owner, hasPassword, port }: Entrance = this.#entrance): object {
    const route = { host: domain, port, tls: 'off', ...(hasPassword && { auth: 'staff' }) };
    return {
      ...(this.#has.route && { 'x-routes': key === owner ? [route] : [] }),
      ...(this.#has.port && { ports: key === owner ? [`${publishedPort}:${port}`] : [] }),
    };
  }

  #listReleaseKinds(): Kinds {
    return {
      advice: () => [[{ does: 'follow the advice' }]],
      'ten minutes': () => [[wait(tenMinutes)]],
      restart: () => [[run(`service restart shop_${this.#pickServer()}`)]],
      rollback: () => [[run('stack rollback shop')]],
      mend: () => [[this.#mend(), wait(this.#mendSeconds), catchUp]],
      'good deploy': () => [this.#deploy('--wait')],
      'failing deploy': () => [this.#deployFailing(this.#pickFlags())],
    };
  }

  #listPasswordKinds(): Kinds {
    const rotate = (content: string) => run('secret update shop_pw -', content);
    return {
      rotation: () => [this.#changePassword(rotate)],
      'rotation that crashes the worker': () => [this.#changePassword(rotate, 'worker')],
      'mistyped rotation': () => {
        const part = `typo${++this.#tag}`;
        return [[{ does: 'refuse', part, keys: passwordUsers }, rotate(part)]];
      },
      'unchanged password': () => [[rotate(this.#password)]],
      'deploy of a password': () => {
        const deploy = (): Action => ({ does: 'deploy', flags: '--wait', changes: {} });
        return [this.#changePassword(deploy, this.#pick(undefined, 'web'))];
      },
    };
  }

  #listPauseKinds(): Kinds {
    return {
      stop: () => [[run(this.#pick('service stop shop_worker', `service stop shop_${this.#pickServer()}`))]],
      start: () => [[run(`service start shop_${this.#pickServer()}`)]],
      'whole stack': () => [[run(`stack ${this.#pick('stop', 'stop', 'start', 'restart')} shop`)]],
      scale: () => [[this.#scale()]],
    };
  }

  #listHandKinds(): Kinds {
    return {
      'rollback of a service': () => [[run(`service rollback shop_${this.#pickServer()}`)]],
      'return to the first deploy': () => [[run('stack rollback --to 1 shop')]],
      variable: () => [[update(this.#pick('db', 'web', 'worker'), `--env-add N=${++this.#tag}`)]],
      limit: () => [[update(this.#pick('migrate', 'web', 'worker'), `--limit-memory ${++this.#tag}G`)]],
      'updates in any order': () => this.#updateInAnyOrder(),
      'command during a deploy': () => [this.#interruptDeploy()],
    };
  }

  #listMishapKinds(): Kinds {
    return {
      night: () => [[{ does: 'pass the night' }]],
      'new service': () => [
        this.#addService(() =>
          this.#pick(true, false) ? this.#deploy('--wait') : this.#deployFailing(this.#pickFlags()),
        ),
      ],
      'server that exits with 0': () => [this.#deploy(this.#pickFlags(), (tag) => ({ worker: `quits:${tag}` }))],
      'deploy while the database restarts': () => [
        [{ does: 'crash the database' }, wait(2), ...this.#deploy('--wait')],
      ],
      'image that cannot be pulled': () => [this.#deployUnpulled()],
      election: () => [[{ does: 'change the leader' }]],
      'restart of a host': () => [[{ does: 'restart a host' }, wait(30)]],
    };
  }

  #listAddressKinds(): Kinds {
    const change = (entrance: Partial<Entrance>, fails: boolean) => {
      this.#entrance = { ...this.#entrance, ...entrance };
      return [fails ? this.#deployFailing(this.#pickFlags()) : this.#deploy('--wait')];
    };
    const move = (fails: boolean) => change({ key: this.#entrance.key === 'web' ? 'worker' : 'web' }, fails);
    const toggle = (fails: boolean) => change({ hasPassword: !this.#entrance.hasPassword }, fails);
    return {
      'addresses move': () => move(false),
      'addresses move in a failing deploy': () => move(true),
      'auth comes or goes': () => toggle(false),
      'auth comes or goes in a failing deploy': () => toggle(true),
      'release on another port': () => [this.#deployOnOtherPort()],
    };
  }

  /** The program listens on 3000. The file has forgotten that, or says so and may have a migration that fails. */
  #deployOnOtherPort(): Action[] {
    const { key } = this.#entrance;
    const [port, fails] = this.#pick([80, false], [3000, false], [3000, true]);
    const nameOthers = (tag: number) => ({ [key]: `on-3000:${tag}`, ...(fails && { migrate: `bad:${tag}` }) });
    return this.#deploy(this.#pickFlags(), nameOthers, { ...this.#entrance, port });
  }

  #nameImage(key: string): string {
    return `${shortImages[key] ?? key}:${this.#tag}`;
  }

  /** Deploys the next release. `nameOthers` gives some of its services other images. */
  #deploy(
    flags: string,
    nameOthers = (_tag: number): Record<string, string> => ({}),
    entrance = this.#entrance,
  ): Action[] {
    const others = nameOthers(++this.#tag);
    const changes = Object.fromEntries(this.#keys.map((key) => [key, { image: others[key] ?? this.#nameImage(key) }]));
    for (const key of ['web', 'worker']) Object.assign(changes[key], this.#describeAddresses(key, entrance));
    return [{ does: 'deploy', flags, changes }];
  }

  /** One service fails: for good, or until the next mend, as a migration does on a lock. */
  #deployFailing(flags: string): Action[] {
    const key = this.#pick('migrate', 'migrate', 'web', 'worker');
    if (this.#pick(true, false, false)) return this.#deploy(flags, (tag) => ({ [key]: `bad:${tag}` }));
    const deploy = this.#deploy(flags);
    return [this.#refuseUntilMend(this.#nameImage(key), key), ...deploy];
  }

  /** The registry lacks one image of the release, or denies that of a new service to one node of two. */
  #deployUnpulled(): Action[] {
    const key = this.#pick('migrate', 'web', 'worker');
    if (this.#keys.includes('added') || this.#pick(true, false))
      return this.#deploy(this.#pickFlags(), (tag) => ({ [key]: `absent:${tag}` }));
    // Each node gets a replica, since builds break a tie between nodes differently.
    const deploy = this.#addService(() => this.#deploy(this.#pickFlags()), { replicas: 2 });
    return [{ does: 'deny', image: this.#nameImage('added') }, ...deploy, { does: 'deny' }];
  }

  /** Brings a new password, and then revokes the old one. `refuser` crashes with the new one until a mend. */
  #changePassword(bring: (password: string) => Action, refuser?: string): Action[] {
    const [old, password] = [this.#password, `good${++this.#tag}`];
    this.#password = password;
    const refusal = refuser ? [this.#refuseUntilMend(password, refuser)] : [];
    const revocation: Action = { does: 'refuse', part: old, keys: passwordUsers };
    return [...refusal, { does: 'write', password }, bring(password), revocation];
  }

  #refuseUntilMend(part: string, key: string): Action {
    this.#awaitsMend = true;
    return { does: 'refuse', part, keys: [key], isPassing: true };
  }

  #mend(): Action {
    this.#awaitsMend = false;
    return { does: 'mend' };
  }

  #updateInAnyOrder(): Action[][] {
    this.#tag += 1;
    const left = ['migrate', 'web', 'worker'];
    const failing = this.#pick(undefined, 'migrate', 'migrate', 'web');
    return Array.from({ length: this.#pick(2, 3, 3) }, () => {
      const [key] = left.splice(between(this.#random, 0, left.length - 1), 1);
      const image = key === failing ? `bad:${this.#tag}` : this.#nameImage(key);
      return this.#pick([update(key, `--image ${image}`)], [update(key, `-d --image ${image}`), wait(15)]);
    });
  }

  /** The command comes while the migration runs, which takes eight seconds. */
  #interruptDeploy(): Action[] {
    const failing = this.#pick(undefined, undefined, 'web', 'worker');
    const lines = ['stack rollback shop', 'stack restart shop', 'stack stop shop', 'service stop shop_worker'];
    const action = this.#pick(this.#scale(), run(this.#pick(...lines)), { does: 'change the leader' });
    // A stack's stop reaches the migration after about eight seconds, so chance would decide whether
    // that one completes. It gets one that takes thirty.
    const migration = action.line === 'stack stop shop' ? 'long' : 'slow';
    const deploy = this.#deploy('-d', (tag) => ({
      migrate: `${migration}:${tag}`,
      ...(failing && { [failing]: `bad:${tag}` }),
    }));
    return [...deploy, wait(this.#pick(3, 6)), action, wait(25)];
  }

  #addService(deploy: () => Action[], size: object = {}): Action[] {
    const isNew = !this.#keys.includes('added');
    if (isNew) this.#keys.push('added');
    const actions = deploy();
    if (!isNew) return actions;
    const added = this.#describeServer(
      this.#nameImage('added'),
      this.#drawNeedsOfExtra(this.services.web.depends_on),
      size,
    );
    return actions.map((one) => (one.does === 'deploy' ? { ...one, changes: { ...one.changes, added } } : one));
  }

  #scale(): Action {
    const key = this.#pick('worker', 'web', this.services.tool ? 'tool' : 'worker');
    return run(`service scale shop_${key}=${this.#pick(0, 1, 2)}`);
  }

  #pickServer(): string {
    return this.#pick('web', 'worker', 'worker');
  }

  #pickFlags(): string {
    return this.#pick('--wait', '--rollback-on-failure');
  }

  #pick<T>(...choices: readonly T[]): T {
    return choices[between(this.#random, 0, choices.length - 1)];
  }
}
