/**
 * The demo's scenario, shared by both environments: a service, a dead host, a dead leader, a stack,
 * a failed task, an own image.
 */
import { join } from 'node:path';
import { leaderOf, nodeTable, running, taskTable } from '../../test/e2e/cluster.ts';
import { projectDir, until } from '../../test/e2e/hosts.ts';
import type { Actor, Stage, Step } from './stages.ts';

interface Narration {
  readonly stage: Stage;
  readonly step: Step;
  readonly show: (text: string) => void;
}

/** Each step checks what it shows. */
export async function tell(narration: Narration): Promise<void> {
  await service(narration);
  await network(narration);
  const healthy = await failover(narration);
  await leaderCrash(narration, healthy);
  await stack(narration);
  await failedTask(narration);
  await narration.stage.ownImage?.();
}

async function service({ stage, step, show }: Narration): Promise<void> {
  const first = hostAt(stage, 0);
  show(await first.ok(['node', 'ls']));
  const options = `--name web --replicas 3 --publish mode=host,target=80,published=${stage.ports.web} nginx`;
  await step('service', `tscluster service create ${options}`, async () => {
    await first.ok(['service', 'create', '-d', ...options.split(' ')]);
    const tasks = await until('three replicas', async () => {
      const now = await running(first, 'web');
      return now.length === 3 ? now : undefined;
    });
    check(new Set(tasks.map((task) => task.node)).size === 3, 'expected three replicas on three hosts');
    for (const task of tasks) await answers(hostNamed(stage, task.node), stage.ports.web);
    show(await first.ok(['service', 'ps', 'web']));
  });
}

/** Resolves the name `front` on every request. */
const visitorConf = `user root;
events { }
http { server { listen 80; location / { resolver 127.0.0.11 valid=1s; set $name front; proxy_pass http://$name; } } }
`;

/** A published port answers on every host; containers find each other's services by name. */
async function network({ stage, step, show }: Narration): Promise<void> {
  const first = hostAt(stage, 0);
  const visited = stage.runtime === 'containerd' ? '; visitor, which passes requests on to http://front' : '';
  const title = `tscluster network create shop; front on it, published on every host${visited}`;
  await step('network', title, async () => {
    await first.ok(['network', 'create', 'shop']);
    const front = `--name front --network shop --replicas 2 --publish ${stage.ports.front}:80 nginx`.split(' ');
    await first.ok(['service', 'create', '-d', ...front]);
    if (stage.runtime === 'containerd') {
      await first.ok(['config', 'create', 'visitor-conf', '-'], visitorConf);
      const conf = ['--config', 'source=visitor-conf,target=/etc/nginx/nginx.conf'];
      const visitor = ['--name', 'visitor', '--network', 'shop', '--publish', '8089:80', ...conf, 'nginx'];
      await first.ok(['service', 'create', '-d', ...visitor]);
    }
    await until('two replicas of front', async () => ((await running(first, 'front')).length === 2 ? true : undefined));
    show(await reachable(stage, stage.hosts));
    show(await first.ok(['service', 'ls']));
  });
}

/** Checks both ingress ports on each host. The second port's service calls the first by name. */
async function reachable({ runtime, ports: { front } }: Stage, alive: readonly Actor[]): Promise<string> {
  const ports = runtime === 'containerd' ? [front, 8089] : [front];
  for (const port of ports) for (const host of alive) await answers(host, port);
  const byName = runtime === 'containerd' ? ' and, by the name "front", http://HOST:8089/' : '';
  return `http://HOST:${front}/${byName} answers on ${alive.map((host) => host.name).join(', ')}`;
}

/** Disconnects and reconnects a host with a replica. Returns a manager that stayed up. */
async function failover({ stage, step, show }: Narration): Promise<Actor> {
  const leader = await leaderOf(stage, hostAt(stage, 0));
  const nodes = (await running(leader, 'web')).map((task) => task.node);
  const victim = hostNamed(stage, nodes.find((name) => name !== leader.name) ?? '');
  const idle = stage.hosts.find((host) => !nodes.includes(host.name));
  check(idle !== undefined, 'no idle host');

  await step('failover', `The cable of ${victim.name} is pulled; ${idle.name} has to take over`, async () => {
    await victim.cut();
    await answers(idle, stage.ports.web);
  });
  const title = 'Without that host: the published port answers on every other one';
  await step('network2', title, async () => {
    const others = stage.hosts.filter((host) => host !== victim);
    show(await reachable(stage, others));
  });
  show(await leader.ok(['service', 'ps', 'web']));

  await step('heal', 'The cable is put back: three replicas, the extra one goes', async () => {
    await victim.heal();
    const expected = stage.runtime === 'containerd' ? 6 : 5; // three of web, two of front, one of visitor
    await until(`${expected} containers`, async () => {
      const ready = (await nodeTable(leader)).every((node) => node.status === 'Ready');
      const counts = await Promise.all(stage.hosts.map((host) => host.ok(['info', '-f', '{{.ContainersRunning}}'])));
      const count = counts.reduce((sum, one) => sum + Number(one), 0);
      return ready && count === expected && (await running(leader, 'web')).length === 3 ? true : undefined;
    });
    show(await leader.ok(['node', 'ls']));
  });
  return leader;
}

async function leaderCrash({ stage, step, show }: Narration, ask: Actor): Promise<void> {
  const leader = await leaderOf(stage, ask);
  const other = stage.hosts.slice(0, 3).find((host) => host !== leader);
  check(other !== undefined, 'no other manager');
  const before = await stage.containers?.();
  // By default a node is down after three seconds, which a slow machine may need to start a daemon.
  await ask.ok(['update', '--node-grace', '1m']);

  await step(
    'leader',
    `The leader's daemon (${leader.name}) is killed; ${other.name} has to take a write`,
    async () => {
      await leader.crash();
      await until('a write', async () =>
        (await other.cli(['config', 'create', 'after-crash', '-'], 'x')).code === 0 ? true : undefined,
      );
    },
  );

  await step('reattach', `${leader.name} is started again: all nodes are ready, and three replicas run`, async () => {
    await leader.start();
    await until('all nodes ready', async () =>
      (await nodeTable(other)).every((node) => node.status === 'Ready') ? true : undefined,
    );
    await until('three running', async () => ((await running(other, 'web')).length === 3 ? true : undefined));
    const after = await stage.containers?.();
    check(after === before, `containers changed:\n${before}\n---\n${after}`);
    if (after !== undefined) show(`the same containers as before:\n${after}`);
  });
}

async function stack({ stage, step, show }: Narration): Promise<void> {
  const manager = hostAt(stage, 0);
  await step('stack', 'tscluster stack deploy -c stacks/hello.yml hello', async () => {
    show(await manager.ok(['stack', 'deploy', '-c', join(projectDir, 'stacks/hello.yml'), 'hello']));
    const task = await until('hello_web', async () => (await running(manager, 'hello_web'))[0]);
    const text = await answers(hostNamed(stage, task.node), stage.ports.hello);
    check(/config/i.test(text) && /secret/i.test(text), `the page does not show secret and config:\n${text}`);
    show(text);
    await until('all replicas of hello', async () => {
      const counts = await manager.ok(['stack', 'services', '--format', '{{.Replicas}}', 'hello']);
      return [...counts.matchAll(/^(\d+)\/(\d+)/gm)].every(([, have, wanted]) => have === wanted) || undefined;
    });
    show(await manager.ok(['stack', 'services', 'hello']));
  });
}

async function failedTask({ stage, step, show }: Narration): Promise<void> {
  const ask = hostAt(stage, 0);
  await step('restart', 'The process of a task ends with a failure; its slot gets a new task', async () => {
    const task = (await running(ask, 'web'))[0];
    check(task !== undefined, 'no running task');
    await stage.fail(task);
    await until('the replacement', async () => {
      const slot = (await taskTable(ask, 'web')).filter((row) => row.name === task.name);
      const failed = slot.some((row) => row.id === task.id && row.state.startsWith('Failed'));
      return failed && slot.some((row) => row.id !== task.id && row.state.startsWith('Running')) ? true : undefined;
    });
    show(await ask.ok(['service', 'ps', 'web']));
  });
}

function answers(host: Actor, port: number): Promise<string> {
  return until(`port ${port} of ${host.name}`, () => host.page(port));
}

function hostAt({ hosts }: Stage, at: number): Actor {
  const host = hosts[at];
  check(host !== undefined, `no host ${at}`);
  return host;
}

function hostNamed({ hosts }: Stage, name: string): Actor {
  const host = hosts.find((candidate) => candidate.name === name);
  check(host !== undefined, `no host named ${name}`);
  return host;
}

function check(condition: boolean, message: string): asserts condition {
  if (!condition) throw new Error(message);
}
