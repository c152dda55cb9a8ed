/** The command lines that are timed, and the commands that cannot be. */
import { allCommands, commandTree } from '../../src/cli/command-tree.ts';
import { checks } from './checks.ts';
import { atOnceFlags } from './contents.ts';
import { visitDashboard } from './dashboard.ts';
import type { Row } from './row.ts';

const docker = true;
const isDetached = true;
const isOnSpare = true;

const readsOfBoth = [
  ...['info', 'version', 'ps', 'inspect many.1', 'logs many.1', 'port many.1', 'top many.1', 'exec many.1 true'],
  ...['stats --no-stream', 'events --since 24h --until 0s'],
  ...['service ls', 'service inspect many', 'service ps many', 'service logs many'],
  ...['stack ls', 'stack services app1', 'stack ps app1', 'stack services shop', 'stack ps shop'],
  ...['stack config -c shop.yaml', 'node ls', 'node inspect n2', 'node ps n2', 'image ls'],
  ...['network ls', 'network inspect --verbose shop_default', 'volume ls', 'volume inspect files'],
  ...['secret ls', 'secret inspect shared', 'config ls', 'config inspect shared'],
];

const readsOfOurs = [
  ...['doctor', 'stats --no-stream --service', 'stats --no-stream --node', 'completion bash'],
  ...["__complete service logs ''", "__complete volume rm ''", 'service explain many', 'service history many'],
  ...[
    'task explain many.1',
    'stack history shop',
    'stack logs shop',
    'stack logs app1',
    'stack diff -c shop.yaml shop',
  ],
  ...[
    'route ls',
    'route logs',
    'route logs --format json',
    'route ca',
    'access ls',
    'rebalance --dry-run',
    'backup state',
  ],
  ...['node update --availability drain --dry-run n3', 'service update --dry-run --env-add A=1 many'],
];

/** Any write does it. Otherwise the second client would get the API's cached answer to the first. */
const emptyCache = 'docker node update --label-add change=$RANDOM $SPARE';

const reads: readonly Row[] = [
  ...readsOfBoth.map((line): Row => ({ line, docker, before: emptyCache })),
  ...readsOfOurs.map((line) => ({ line })),
  { line: 'stack diff -c new.yaml new', exits: 1 },
  { line: 'backup verify state', before: 'tscluster backup state' },
  { line: 'dashboard', use: visitDashboard },
  { line: 'port-forward many.1 0:80', use: async () => {} },
  // Ctrl-C does not end Docker's `attach`.
  {
    line: 'attach clock.1',
    before: `tscluster service create ${atOnceFlags} --name clock registry.test/clock sh -c "$(yes 'echo tick; sleep 1' | head -99)"`,
    use: async () => {},
    exits: 130,
    after: 'tscluster service rm clock',
  },
];

const createService = `service create ${atOnceFlags} --name new --replicas $((3 * TIMES)) registry.test/new`;
const change = 'tscluster service update --env-add A=$RANDOM many';

const services: readonly Row[] = [
  { line: createService, docker, after: 'tscluster service rm new' },
  { line: 'service rm new', docker, before: `tscluster ${createService}` },
  { line: 'service update --env-add A=$RANDOM many', docker },
  { line: 'service rollback many', docker, before: change },
  { line: 'service rollback --to 1 many', before: change },
  { line: 'service scale many=$((6 * TIMES))', docker, after: 'tscluster service scale many=$((3 * TIMES))' },
  { line: 'service restart many' },
  { line: 'service stop many', after: 'tscluster service start many' },
  { line: 'service start many', before: 'tscluster service stop many' },
  { line: 'service run many -- echo done' },
  { line: 'service accept-first-start one' },
];

const deployShop = 'stack deploy -c shop.yaml shop';
const removeNew = 'stack rm --detach=false new';
const release = `RELEASE=$RANDOM tscluster ${deployShop}`;
const deployApp = 'APP=new tscluster stack deploy -c app.yaml new';

/** Docker's client detaches, as it does by default. Its wait takes seconds for each service. */
const stacks: readonly Row[] = [
  { line: 'stack deploy -c new.yaml new', docker, isDetached, after: `tscluster ${removeNew}` },
  { line: removeNew, docker, before: 'tscluster stack deploy -c new.yaml new' },
  { line: 'stack rm --volumes new', note: 'six services', before: deployApp },
  {
    line: 'stack rm --volumes new',
    note: 'six services and an image',
    before: `${deployApp}; tscluster image load --input own.tar`,
  },
  {
    line: 'stack deploy --env-file app.env -c app.yaml app1',
    note: 'six services, unchanged',
    before: 'echo APP=app1 >app.env',
  },
  { line: 'stack rollback shop', before: release },
  { line: 'stack rollback --to 1 shop', before: release },
  { line: deployShop, note: 'one changed', before: release },
  { line: `${deployShop} --env-file /dev/null`, note: 'refused for a variable', failure: 'RELEASE', before: release },
  { line: 'stack restart shop' },
  { line: 'stack stop shop', after: 'tscluster stack start shop' },
  { line: 'stack start shop', before: 'tscluster stack stop shop' },
  { line: deployShop, note: 'unchanged', docker, isDetached, before: `$CLIENT ${deployShop}` },
];

/** The rows that create and remove the object `new`. */
function createAndRemove(noun: string, rest: string): readonly Row[] {
  const [create, remove] = [`${noun} create ${rest}`, `${noun} rm new`];
  return [
    { line: create, docker, after: `tscluster ${remove}` },
    { line: remove, docker, before: `tscluster ${create}` },
  ];
}

const loadImage = 'image load --input new.tar';

/** Gives the script that writes the name of a node without the service's task into the file `node`. */
function chooseOtherNode(service: string): string {
  return `tscluster service ps -f desired-state=running --format {{.Node}} ${service} | sed 's/^n2$/n3/;t;s/.*/n2/' >node`;
}

const objects: readonly Row[] = [
  ...createAndRemove('network', '--driver overlay new'),
  ...createAndRemove('volume', 'new'),
  ...['network', 'volume', 'image'].map((noun): Row => ({ line: `${noun} prune --force`, docker })),
  ...['secret', 'config'].flatMap((noun) => [
    ...createAndRemove(noun, 'new password'),
    { line: `${noun} update shared content`, before: 'echo $RANDOM >content' },
  ]),
  { line: loadImage, after: 'tscluster image rm new:1' },
  { line: 'image save --output saved.tar new:1', before: `tscluster ${loadImage}`, after: 'tscluster image rm new:1' },
  { line: 'image rm new:1', before: `tscluster ${loadImage}` },
  { line: 'volume move files $(<node)', before: chooseOtherNode('one') },
  { line: 'task move --without-data --node $(<node) app1_part5.1', isDetached, before: chooseOtherNode('app1_part5') },
];

const saveJoin = 'tscluster join-token worker | grep -o -e "--token.*" >join';
const leave = `${saveJoin}; $ON_SPARE leave`;
const removeSpare = 'tscluster node rm --force $SPARE';
const join = '$ON_SPARE join --availability pause $(<join)';
const [stopSpare, startSpare] = ['tscluster dev stop $SPARE', 'tscluster dev start $SPARE'];
const drain = 'node update --availability drain';
const activate = 'tscluster node update --availability active n3';
const unlocked = 'tscluster update --autolock=false';
const locked = 'tscluster update --autolock=true';

/** These come last, because they leave the tasks spread unevenly. */
const cluster: readonly Row[] = [
  { line: 'update --task-history-limit 5', docker: 'swarm update --task-history-limit 5' },
  { line: 'join-token --rotate worker', docker: 'swarm join-token --rotate worker' },
  { line: 'unlock-key --rotate', docker: 'swarm unlock-key --rotate', before: locked, after: unlocked },
  { line: 'node update --label-add rack=$RANDOM n2', docker },
  {
    line: 'node readmit $SPARE',
    before: `${stopSpare}; until tscluster node inspect -f {{.Status.State}} $SPARE | grep down; do sleep 1; done`,
    after: startSpare,
  },
  { line: 'node promote $SPARE', docker, after: 'tscluster node demote $SPARE' },
  { line: 'node demote $SPARE', docker, before: 'tscluster node promote $SPARE' },
  { line: 'leave', docker: 'swarm leave', isOnSpare, before: saveJoin, after: `${removeSpare}; ${join}` },
  { line: 'node rm --force $SPARE', docker, before: leave, after: join },
  {
    line: 'join --availability pause $(<join)',
    docker: 'swarm join --availability pause $(<join)',
    isOnSpare,
    before: `${leave}; ${removeSpare}`,
  },
  {
    line: 'init',
    docker: 'swarm init',
    isOnSpare,
    before: `${leave}; ${removeSpare}`,
    after: `$ON_SPARE leave --force; ${join}`,
  },
  {
    line: 'unlock <key',
    docker: 'swarm unlock <key',
    isOnSpare,
    before: `tscluster node promote $SPARE; ${locked}; tscluster unlock-key -q >key
      until ${stopSpare}; ${startSpare}; $ON_SPARE info -f {{.Swarm.LocalNodeState}} | grep -x locked; do sleep 3; done`,
    after: `${unlocked}; tscluster node demote $SPARE`,
  },
  { line: `${drain} --detach=false n3`, after: activate },
  { line: 'rebalance many', before: `tscluster ${drain} --detach=false n3; ${activate}` },
  { line: 'ca --rotate', docker: 'swarm ca --rotate' },
  {
    line: 'recover --force',
    before:
      'tscluster dev stop n2; tscluster dev stop n3; until tscluster recover 2>&1 | grep -q "To do it"; do sleep 1; done',
    after: 'tscluster dev start n2; tscluster dev start n3',
  },
  // The last row of all: the spare node takes the cluster over.
  {
    line: 'restore state <token',
    isOnSpare,
    before: `${leave}; ${removeSpare}; tscluster backup state; tscluster join-token -q manager >token
      for node in n1 n2 n3; do tscluster dev stop $node; done`,
  },
];

export const rows: readonly Row[] = [...reads, ...services, ...stacks, ...objects, ...checks, ...cluster];

/** The commands without a row, by the reason. */
export const untimed: Readonly<Record<string, readonly string[]>> = {
  'needs real hosts': ['install', 'daemon'],
  'needs files, which the containers and volumes of dev lack': [
    ...['cp', 'volume export', 'volume import', 'volume restore'],
    ...['backups check', 'backups ls', 'backups resume', 'backups rm', 'backups run'],
  ],
  'is refused by dev, which sends no messages': ['notify test'],
  'needs an API on the network, which dev lacks': ['access create', 'access rm', 'access update'],
  'is the cluster that is measured': ['dev'],
};

/** Lists the client's commands that have neither a row nor a reason, and reasons for no such command. */
export async function findMismatches(timed: readonly Row[] = rows): Promise<readonly string[]> {
  const lacking = allCommands(await commandTree())
    .filter(({ commands }) => commands.length === 0)
    .map(({ path }) => path.slice(1).join(' '))
    .filter((name) => !timed.some(({ line }) => `${line} `.startsWith(`${name} `)));
  const excused = Object.values(untimed).flat();
  return [
    ...lacking.filter((name) => !excused.includes(name)).map((name) => `"${name}" has neither a row nor a reason`),
    ...excused.filter((name) => !lacking.includes(name)).map((name) => `"${name}" needs no reason`),
  ];
}
