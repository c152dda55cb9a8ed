/** Plays a bad deploy, random everyday commands and faults, and a good deploy, before the judge. */
import { between, type Random, seededRandom } from '../../../src/lib/random.ts';
import { revisionsOf } from '../../../src/model/revisions.ts';
import { Judge } from './judge.ts';
import { describeShop, healthy, Rig } from './rig.ts';

const stepCount = 5;
const goodNames = { db: 'pg', migrate: 'once', api: 'api', web: 'web' };

/** Throws with the transcript if an invariant breaks. */
export async function playWalk(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const update = {
    order: pick(random, 'start-first', 'stop-first'),
    failure_action: pick(random, 'rollback', 'pause'),
  };
  const [isJob, required] = [pick(random, true, false), between(random, 0, 7) > 0];
  const services = describeShop(update, isJob);
  services.web.depends_on.api = { ...healthy, required };
  const rig = await Rig.open(services, seed, seed % 10 === 0 ? 3 : 1);
  await new Walk(rig, random).play().catch((error: Error) => {
    const shape = JSON.stringify({ ...update, isJob, required });
    throw new Error([`walk ${seed}: ${error.message}`, shape, ...rig.transcript].join('\n'), { cause: error });
  });
}

function pick<T>(random: Random, ...choices: readonly T[]): T {
  return choices[between(random, 0, choices.length - 1)];
}

class Walk {
  readonly #rig: Rig;
  readonly #random: Random;
  readonly #judge: Judge;
  /** Each request for code takes a new tag. */
  #tag = 1;

  constructor(rig: Rig, random: Random) {
    this.#rig = rig;
    this.#random = random;
    this.#judge = new Judge(rig);
    rig.observer = this.#judge;
  }

  async play(): Promise<void> {
    const rig = this.#rig;
    await this.#deployBadRelease();
    for (let step = 0; step < stepCount; step++) await this.#takeStep();
    for (const host of rig.world.agents) if (!host.alive) await rig.setPower(host, true);
    const images = this.#nameImages(this.#pick(1, ++this.#tag));
    const result = await this.#deploy(images, '--wait');
    // The last old task takes up to two seconds to stop.
    await rig.world.pass(1_500);
    this.#judge.checkGoodDeploy(result);
  }

  #takeStep(): Promise<unknown> {
    const [rig, judge] = [this.#rig, this.#judge];
    const key = this.#pick('db', 'api', 'web');
    return this.#pick<() => Promise<unknown>>(
      () => this.#deployBadRelease(),
      () => this.#deployBadRelease(),
      () => judge.checkRollback(() => rig.run('stack rollback shop')),
      () => judge.checkRollback(() => rig.run(`service rollback shop_${key}`)),
      () => rig.run(this.#pick('stack restart shop', `service restart shop_${key}`)),
      () => this.#stopAndStart('stack', 'shop'),
      () => this.#stopAndStart('service', `shop_${key}`),
      () => rig.run(`service scale shop_${key}=2`),
      () => rig.update(this.#pick(key, 'migrate'), `--limit-memory ${++this.#tag}G`),
      () => rig.run('secret update shop_pw -', `password ${++this.#tag}`),
      () => this.#mend(this.#pick(key, 'migrate')),
      () => this.#pick(this.#setVariable, this.#returnToRevision).call(this, key),
      () => this.#causeFault(),
    )();
  }

  async #deployBadRelease(): Promise<void> {
    const images = this.#drawBadImages();
    this.#rig.services.web.deploy.replicas = this.#pick(1, 1, 1, 2);
    const flags = this.#pick('--wait', '--wait', '--rollback-on-failure', '-d');
    await this.#judge.checkRollback(async () => {
      await this.#deploy(images, flags);
      if (flags !== '-d') return;
      await this.#rig.world.pass(between(this.#random, 0, 3_000));
      await (this.#pick(true, false) ? this.#causeFault() : this.#rig.run('service scale -d shop_web=3'));
      await this.#rig.settle(3_000);
    });
  }

  #drawBadImages(): Record<string, string> {
    const tag = ++this.#tag;
    const [bad, absent] = [`bad:${tag}`, `absent:${tag}`];
    const faults = [{ db: absent }, { migrate: bad }, { migrate: bad }, { api: bad }, { api: absent }, { web: bad }];
    return { ...this.#nameImages(tag), ...this.#pick(...faults) };
  }

  #nameImages(tag: number): Record<string, string> {
    return { db: 'pg:1', migrate: `once:${tag}`, api: `api:${tag}`, web: `web:${tag}` };
  }

  #deploy(images: Record<string, string>, flags: string) {
    const { required } = this.#rig.services.web.depends_on.api;
    const after = { db: [], migrate: ['db'], api: ['db', 'migrate'], web: required ? ['api'] : [] };
    for (const [key, image] of Object.entries(images)) this.#judge.noteRequest(key, image, after[key]);
    return this.#rig.deploy(images, flags);
  }

  async #stopAndStart(noun: string, name: string): Promise<void> {
    await this.#rig.run(`${noun} stop ${name}`);
    const meanwhile = this.#pick('nothing', 'nothing', 'fault', 'change');
    if (meanwhile === 'fault') await this.#causeFault();
    if (meanwhile === 'change')
      await (noun === 'stack' ? this.#deploy(this.#drawBadImages(), '--wait') : this.#mend('migrate'));
    await this.#rig.run(`${noun} start ${name}`);
  }

  /** A request by hand ignores the earlier failures of dependencies, but not of migrations. */
  #askByHand(key: string, image: string): void {
    this.#judge.noteRequest(key, image, key === 'api' ? ['migrate'] : []);
  }

  async #mend(key: string): Promise<void> {
    const image = `${goodNames[key]}:${++this.#tag}`;
    this.#askByHand(key, image);
    // As in Docker, a deploy that asks no registry compares its image with this label.
    await this.#rig.update(key, `--image ${image} --label-add com.docker.stack.image=${image}`);
    await this.#rig.settle(2_000);
  }

  /** Nothing tells a variable that mends from any other, so it asks for the image of the spec. */
  async #setVariable(key: string): Promise<void> {
    this.#askByHand(key, this.#judge.getSpecImage(key));
    await this.#rig.update(key, `--env-add STEP=${++this.#tag}`);
    await this.#rig.settle(2_000);
  }

  async #returnToRevision(key: string): Promise<void> {
    const revisions = revisionsOf(this.#rig.store.view, this.#rig.getService(key).id);
    if (revisions.length === 0) return;
    const { number, spec } = this.#pick(...revisions);
    this.#askByHand(key, spec.TaskTemplate.ContainerSpec.Image);
    await this.#rig.run(`service rollback --to ${number} shop_${key}`);
  }

  #causeFault(): Promise<void> {
    const { agents } = this.#rig.world;
    const killsHost = this.#pick(true, false) && agents.every(({ alive }) => alive);
    return killsHost ? this.#rig.setPower(this.#pick(...agents), false) : this.#rig.changeLeader();
  }

  #pick<T>(...choices: readonly T[]): T {
    return pick(this.#random, ...choices);
  }
}
