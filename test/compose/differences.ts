/**
 * Where the product reads a project otherwise than Compose. docs/reference/compose.md and
 * design/differences.md have the same rows. Each entry accepts no more than its row says.
 */
import { isDeepStrictEqual } from 'node:util';
import type { Project } from './generate.ts';
import type { Values } from './values.ts';

/** Two values at one path. A refusal has the path `we refuse` or `Compose refuses`. */
export interface Finding {
  readonly path: string;
  readonly ours?: unknown;
  readonly theirs?: unknown;
}

type Files = Project['files'];

interface Evidence extends Finding {
  readonly ourValues: Values;
  readonly theirValues: Values;
  readonly project: Project;
}

export interface Difference {
  /** The first and the last cell of its row in the reference. */
  readonly subject: string;
  readonly reason: string;
  /** A project that shows it. The command names the files `1.yaml`, `2.yaml` and so on. */
  readonly example: Files;
  readonly path?: RegExp;
  accepts?(evidence: Evidence): boolean;
  /** Writes the project in another way, from which Compose must get our values. */
  respell?(files: Files): Files;
}

const asStack = '`docker stack` does so.';
const lenient = 'The meaning is clear.';
const intended = 'Compose misses what the file says.';

const web = (keys: string, rest = '') => `services:\n  web: { image: x, ${keys} }\n${rest}`;
const layers = (...texts: string[]) => Object.fromEntries(texts.map((text, at) => [`${at + 1}.yaml`, text]));

function replaceIn(files: Files, names: RegExp, pattern: RegExp, replacement: string): Files {
  const change = ([name, text]) => [name, names.test(name) ? text.replace(pattern, replacement) : text];
  return Object.fromEntries(Object.entries(files).map(change));
}

function isIn(list: readonly unknown[], item: unknown): boolean {
  return list.some((one) => isDeepStrictEqual(one, item));
}

/** Whether we have only items of Compose's list, and each that we lack has lost to one of ours. */
function hasOnlyLost({ ours = [], theirs = [] }: Evidence, beats: (kept, lost) => boolean): boolean {
  const lost = theirs.filter((item) => !isIn(ours, item));
  return ours.every((item) => isIn(theirs, item)) && lost.every((item) => ours.some((kept) => beats(kept, item)));
}

/** The text of all files, in which each alias is written out. */
function readAll({ files }: Project): string {
  const text = Object.values(files).join('\n');
  const unfold = (part: string): string =>
    part.replace(/\*(a\d+) /g, (_, name) => unfold(new RegExp(`&${name} (.*)`).exec(text)[1]));
  return unfold(text);
}

function countIn(project: Project, pattern: RegExp): number {
  return readAll(project).match(new RegExp(pattern, 'g'))?.length ?? 0;
}

function findLastKey(path: string): string {
  return /\.(?:environment|labels|args|sysctls|additional_contexts|ssh)\.(.*)/.exec(path)[1];
}

const replaced: readonly Difference[] = [
  {
    subject: "Settings for a service's network, such as `aliases`, in two files",
    reason: asStack,
    example: layers(web('networks: { default: { aliases: [a] } }'), web('networks: { default: { aliases: [b] } }')),
    path: /^services\.\w+\.networks\.\w+\.(aliases|driver_opts\.\w+)$/,
    accepts: ({ path, ours, theirs, project }) =>
      (ours === undefined || (path.endsWith('aliases') && ours.every((alias) => theirs?.includes(alias)))) &&
      countIn(project, new RegExp(`${path.split('.')[3]}: (!override )?\\{`)) > 1,
  },
  {
    subject: 'A later port with the same published number, and another target or a single address',
    reason: 'Both cannot be published.',
    example: layers(web('ports: ["80:81", "90:90"]'), web('ports: ["80:82", "127.0.0.1:90:90"]')),
    path: /^services\.\w+\.ports$/,
    accepts: (evidence) =>
      hasOnlyLost(
        evidence,
        (kept, lost) =>
          lost.published !== undefined &&
          [kept.published, kept.protocol].join() === [lost.published, lost.protocol].join() &&
          [kept.host_ip, undefined, '0.0.0.0'].includes(lost.host_ip),
      ),
  },
  {
    subject: '`secrets` or `configs` of a service in two files',
    reason: asStack,
    example: layers(
      web('secrets: [{ source: s, target: a }]', 'secrets: { s: { external: true } }'),
      web('secrets: [{ source: s, target: b }]'),
    ),
    path: /^services\.\w+\.(secrets|configs)$/,
    // The entry that has won may itself have lost its target to another source.
    accepts: (evidence) =>
      hasOnlyLost(
        evidence,
        (kept, { source }) =>
          kept.source === source ||
          (/\/(pw|dev)$/.test(kept.target) && countIn(evidence.project, /target: "(pw|\/run\/secrets\/dev|\$)/) > 1),
      ),
  },
  {
    subject: '`labels`, `driver_opts` or `ipam` of a top-level entry in two files',
    reason: asStack,
    example: layers(web('', 'volumes: { v: { labels: [a=1] } }'), 'volumes: { v: { labels: [b=2] } }'),
    path: /^(networks|volumes|secrets|configs)\.\w+\.(labels|driver_opts|ipam)\./,
    accepts({ path, ours, ourValues }) {
      const mapping = path.split('.').slice(0, 3).join('.');
      return ours === undefined && [...ourValues.keys()].some((other) => other.startsWith(`${mapping}.`));
    },
  },
  {
    subject: 'A list of `gpus` after `all`',
    reason: 'A service gets all GPUs or a number of them.',
    example: layers(web('gpus: all'), web('gpus: [{ count: 1 }]')),
    path: /^services\.\w+\.gpus$/,
    accepts: (evidence) => hasOnlyLost(evidence, (_, lost) => isDeepStrictEqual(lost, { count: '-1' })),
  },
];

const misread: readonly Difference[] = [
  {
    subject: 'A tag that `<<` brings from a list of anchors',
    reason: intended,
    example: layers(web('user: u'), `x-a: &a1 {}\nx-b: &a2 { user: !reset null }\n${web('<<: [*a1 , *a2 ]')}`),
    // The first anchor has only an `x-` key.
    respell: (files) => replaceIn(files, /./, /<<: \[\*\w+ , (\*\w+ )\]/g, '<<: $1'),
  },
  {
    subject: '`!reset` inside `!override`',
    reason: intended,
    example: layers('services:\n  web: !override { image: x, user: !reset null }'),
    respell: (files) => replaceIn(files, /./, /(!override \{ image: x), user: !reset null/, '$1'),
  },
  {
    subject: '`!override` on a whole service that the same file includes',
    reason: intended,
    example: {
      ...layers('include: [inc/c.yaml]\nservices:\n  inner: !override { image: new }'),
      'inc/c.yaml': 'services:\n  inner: { image: x, user: u }',
    },
    respell(files) {
      const including = files['compose.yaml'] ?? files['1.yaml'];
      const [, alias = ''] = /\n {2}inner: \*(\w+) /.exec(including) ?? [];
      if (!including.includes('\n  inner: !override') && !including.includes(`&${alias} !override`)) return files;
      return replaceIn(files, /^inc\//, /(services:\n {2}inner: ).*/, '$1{}');
    },
  },
  {
    subject:
      '`!reset` on one variable, label or host, which an earlier file has in a list, or which two earlier files have merged',
    reason: intended,
    example: layers(web('environment: [A=1]'), web('environment: { A: !reset null }')),
    path: /^Compose refuses$|^services\.\w+\.(build\.|deploy\.)?((environment|labels|args|sysctls|additional_contexts|ssh)\.|extra_hosts$)/,
    accepts(evidence) {
      const { path, ours, theirs, project } = evidence;
      const isReset = (key: string) => readAll(project).includes(` ${key}: !reset`);
      if (path === 'Compose refuses') return theirs.endsWith('extra_hosts must be a mapping') && isReset('one');
      if (path.endsWith('extra_hosts'))
        return (
          (ours ?? []).every((line) => theirs?.includes(line)) &&
          theirs.every((line) => ours?.includes(line) || isReset(line.split('=')[0]))
        );
      // Without the variable of `environment`, that of an `env_file` shows.
      return theirs !== undefined && (ours === undefined || /^(one in|two\t)/.test(ours)) && isReset(findLastKey(path));
    },
  },
  {
    subject: 'A `command` or `entrypoint` as one string, with `;`, `&`, `<` or `>` outside quotes',
    reason: asStack,
    example: layers(web('command: "a && b"')),
    path: /^services\.\w+\.(command|entrypoint)$/,
    accepts: ({ ours, theirs }) => isDeepStrictEqual(ours?.slice(0, theirs?.length + 1), [theirs, '&&'].flat()),
  },
  {
    subject: 'A backslash inside double quotes in such a string',
    reason: 'A shell does so.',
    example: layers(web(String.raw`command: 'a "b\c"'`)),
    path: /^services\.\w+\.(command|entrypoint)$/,
    accepts: ({ ours, theirs }) =>
      isDeepStrictEqual(
        ours?.map((word) => word.replace('\\', '')),
        theirs,
      ),
  },
  {
    subject: 'A number such as `3.10` or `022` as the value of a variable',
    reason: 'It is a version or a mask.',
    example: layers(web('environment: { A: 3.10, B: 022 }')),
    path: /^services\.\w+\.environment\./,
    accepts: ({ ours, theirs }) => ['3.10 3.1', '022 18'].includes(`${ours} ${theirs}`),
  },
  {
    subject: "An included project's own variable in an `env_file`, or as a name without a value",
    reason: 'A server would start without its password.',
    example: {
      ...layers('include: [inc/c.yaml]'),
      'inc/c.yaml': web('environment: { INNER: null }'),
      'inc/.env': 'INNER=inner',
    },
    path: /^services\.\w+\.(environment|build\.args)\.(USES_)?INNER$/,
    accepts: ({ path, ours, theirs, project }) =>
      ours === 'inner' && [undefined, null, 'none'].includes(theirs) && isOfInclude(path.split('.')[1], project),
  },
  {
    subject: 'A variable in a `label_file`',
    reason: 'It is read like an `env_file`.',
    example: { ...layers(web('label_file: l')), l: 'USES_OUTER=${OUTER:-none}', '.env': 'OUTER=outer' },
    path: /^services\.\w+\.labels\.USES_(OUTER|INNER)$/,
    accepts: ({ path, ours, theirs, project }) =>
      theirs === 'none' &&
      (path.endsWith('OUTER') ? ours === 'outer' : ours === 'inner' && isOfInclude(path.split('.')[1], project)),
  },
  {
    subject:
      'A variable, label, mount or the like that comes twice, by `extends` or in a top-level entry, with another value between',
    reason: intended,
    example: layers(
      web(
        'environment: [A=own], extends: b',
        '  b: { extends: c, environment: [A=b] }\n  c: { image: x, environment: [A=own] }',
      ),
    ),
    path: /^services\.\w+\.((build\.|deploy\.)?(environment|labels|args|sysctls)\..*|secrets|configs|volumes)$|^(networks|volumes)\.\w+\.labels\./,
    accepts({ path, ours, theirs, project }) {
      const listTargets = (value) =>
        Array.isArray(value) ? value.map(({ target }) => target).sort() : value !== undefined;
      const isExtending = countIn(project, new RegExp(`\n  ${path.split('.')[1]}: .*extends: `)) > 0;
      const hasLayers = path.startsWith('services') ? isExtending : project.named.length > 2;
      // Beside that, a secret or config keeps only its last target.
      const stays = ({ source, target }) =>
        ours.some((use) => use.target === target) || !ours.some((use) => use.source === source);
      const kept = /\.(secrets|configs)$/.test(path) && ours ? theirs?.filter(stays) : theirs;
      return hasLayers && isDeepStrictEqual(listTargets(ours), listTargets(kept));
    },
  },
];

/** Whether an included file has the service, or the one that it extends. */
function isOfInclude(service: string, project: Project): boolean {
  const isIncluded = ['inc/compose.yaml', 'other/compose.yaml', 'inc/c.yaml'].some((name) =>
    project.files[name]?.includes(`\n  ${service}: `),
  );
  return isIncluded || countIn(project, new RegExp(`\n  ${service}: .*extends: (\\{ service: )?"inner"`)) > 0;
}

const refusedHere: readonly Difference[] = [
  {
    subject: 'Two included files that define one name differently',
    reason: "One project would run with the other's image, data or password.",
    example: { ...layers('include: [a.yaml, b.yaml]'), 'a.yaml': web('user: a'), 'b.yaml': web('user: b') },
    path: /^we refuse$/,
    accepts({ ours, project }) {
      const [, key, ...files] =
        /\.(\w+): \S+\/project\/(\S+) and \S+\/project\/(\S+) define it differently/.exec(ours) ?? [];
      return new Set(files).size === 2 && files.every((name) => project.files[name].includes(`\n  ${key}: `));
    },
  },
  {
    subject: 'A later `file`, `environment` or `content` for an external secret or config',
    reason: "Staging would read production's secret.",
    example: layers(web('', 'secrets: { s: { external: true } }'), 'secrets: { s: { file: 1.yaml } }'),
    path: /^we refuse$/,
    accepts({ ours, theirValues }) {
      const [, entry, key] = /(\w+\.\w+): (\w+) has no effect, because an earlier file says external/.exec(ours) ?? [];
      return theirValues.has(`${entry}.external`) && theirValues.has(`${entry}.${key}`);
    },
  },
  {
    subject: 'Two services that build one `image` differently',
    reason: 'Both would run the later build.',
    example: layers(web('build: a', '  api: { image: x, build: b }')),
    path: /^we refuse$/,
    accepts({ ours, theirValues }) {
      const [, image] = /another service builds (\w+):latest differently/.exec(ours) ?? [];
      const users = [...theirValues].filter(([path, value]) => path.endsWith('.image') && value === image);
      return users.filter(([path]) => theirValues.has(path.replace(/image$/, 'build.context'))).length > 1;
    },
  },
  {
    subject: 'With `--build`, a secret of a build that is external or comes from a driver',
    reason: 'The build runs on your machine, which lacks the content.',
    example: layers(web('build: { secrets: [s] }', 'secrets: { s: { external: true } }')),
    path: /^we refuse$/,
    accepts({ ours, theirValues }) {
      const [, key] = /build.secrets: the secret "(\w+)" needs a file/.exec(ours) ?? [];
      return (
        key !== undefined && ['file', 'environment'].every((source) => !theirValues.has(`secrets.${key}.${source}`))
      );
    },
  },
  {
    subject: 'A config without a source',
    reason: asStack,
    example: layers(web('', 'configs: { c: { external: false } }')),
    path: /^we refuse$/,
    accepts({ ours, theirValues }) {
      const [, entry] = /((?:configs|secrets)\.\w+): needs one of/.exec(ours) ?? [];
      return (
        entry !== undefined &&
        ['file', 'content', 'environment', 'external'].every((key) => !theirValues.has(`${entry}.${key}`))
      );
    },
  },
  {
    subject:
      'A port that is published twice, or through the routing mesh with `dnsrr`, and `replicas` of a global service',
    reason: 'No cluster can run it.',
    example: layers(web('ports: ["127.0.0.1:80:80", "80:81"]')),
    path: /^we refuse$/,
    accepts({ ours, theirValues }) {
      const [, service, port] =
        /(services\.\w+)\.ports: duplicate published ports provided: \w+\/(\d+)/.exec(ours) ?? [];
      if (port !== undefined)
        return theirValues.get(`${service}.ports`).filter((one) => one.published === port).length > 1;
      const [, direct] = /(services\.\w+): .*ingress mode can't be used with dnsrr/.exec(ours) ?? [];
      if (direct !== undefined) return theirValues.get(`${direct}.deploy.endpoint_mode`) === 'dnsrr';
      const [, global] = /(services\.\w+): replicas can only be used/.exec(ours) ?? [];
      return theirValues.get(`${global}.deploy.mode`) === 'global' && theirValues.has(`${global}.deploy.replicas`);
    },
  },
];

/** Makes an entry for a refusal of Compose. `holds` checks it against our values. */
function refusedByCompose(
  row: Omit<Difference, 'accepts'>,
  message: RegExp,
  holds: (values: Values, ...found: string[]) => boolean,
): Difference {
  const accepts = ({ theirs, ourValues }: Evidence) => {
    const found = message.exec(theirs);
    return found !== null && holds(ourValues, ...found.slice(1));
  };
  return { ...row, path: /^Compose refuses$/, accepts };
}

const refusedThere: readonly Difference[] = [
  refusedByCompose(
    {
      subject: '`content` of a secret, `driver` of a config, or `source` of a port',
      reason: 'Compose does not know these keys.',
      example: layers(web('', 'secrets: { s: { content: c } }')),
    },
    /(secrets\.\w+ .*'content'|configs\.\w+ .*'driver(_opts)?'|\.ports\.\d+ .*'source') not allowed$/,
    () => true,
  ),
  {
    subject: 'A key without a value, such as `ports:` with nothing below it',
    reason: lenient,
    example: layers(web('ports: null')),
    path: /^Compose refuses$/,
    accepts({ theirs, project }) {
      if (/^panic: .* is nil/.test(theirs)) return / (context|pid|ipc|network_mode): null/.test(readAll(project));
      const [, key] = /\.(\w+)(?: must be a|: .*<nil>)/.exec(theirs) ?? [];
      return key !== undefined && readAll(project).includes(` ${key}: null`);
    },
  },
  refusedByCompose(
    {
      subject: 'A dependency without a `condition`',
      reason: lenient,
      example: layers(web('depends_on: { db: { required: false } }', '  db: { image: x }')),
    },
    /services\.(\w+)\.depends_on\.\w+ missing property 'condition'$/,
    () => true,
  ),
  refusedByCompose(
    {
      subject: 'A dependency or link whose service is missing, or in an inactive profile',
      reason: asStack,
      example: layers(web('depends_on: [db]')),
    },
    /^service "(\w+)" depends on undefined service "(\w+)"/,
    (values, service, needed) => values.has(`services.${service}.exists`) && !values.has(`services.${needed}.exists`),
  ),
  {
    subject: '`scale`, `cpus`, `mem_limit`, `mem_reservation` or `pids_limit` beside another value in `deploy`',
    reason: lenient,
    example: layers(web('deploy: { replicas: 2 }'), web('scale: 1')),
    path: /^Compose refuses$|\.(deploy|beside)\.(replicas|resources\.\w+\.(cpus|memory|pids))$/,
    accepts({ path, theirs, ourValues, theirValues }) {
      if (path === 'Compose refuses') return /can't set distinct values on '\w+' and 'deploy\./.test(theirs);
      const [inDeploy, beside] = [path.replace('.beside.', '.deploy.'), path.replace('.deploy.', '.beside.')];
      const both = [theirValues.get(inDeploy), theirValues.get(beside)];
      return both[1] !== undefined && both.includes(ourValues.get(inDeploy));
    },
  },
  refusedByCompose(
    {
      subject: 'A single value over a list or a mapping, or a list over a mapping, as for `gpus` or `build.ssh`',
      reason: lenient,
      example: layers(web('gpus: [{ count: 1 }]'), web('gpus: all')),
    },
    /^cannot override (services\.\w+\.(gpus|build\.(no_cache_filter|ssh|ulimits\.\w+))|(secrets|configs)\.\w+\.labels)$/,
    () => true,
  ),
  refusedByCompose(
    {
      subject: '`network_mode` beside `networks`',
      reason: asStack,
      example: layers(web('network_mode: host, networks: [default]')),
    },
    /^service (\w+) declares mutually exclusive `network_mode` and `networks`/,
    (values, service) => values.has(`services.${service}.network_mode`),
  ),
  refusedByCompose(
    {
      subject: 'One `container_name` for several replicas or services',
      reason: asStack,
      example: layers(web('container_name: one, scale: 2')),
    },
    /^services\.[\w.]+: (?:can't set container_name and (\w+) as|container name "(.*)" is already in use)/,
    (values, service, name) =>
      Number(values.get(`services.${service}.deploy.replicas`)) > 1 ||
      [...values.values()].filter((one) => one === name).length > 1,
  ),
  refusedByCompose(
    {
      subject: 'A later `external: { name: … }` over a `name`',
      reason: asStack,
      example: layers(web('', 'volumes: { v: { name: own } }'), 'volumes: { v: { external: { name: old } } }'),
    },
    /^(\w+\.\w+): name and external.name conflict/,
    (values, entry) => values.has(`${entry}.name`),
  ),
  refusedByCompose(
    {
      subject: 'A secret with only a `driver`',
      reason: asStack,
      example: layers(web('', 'secrets: { s: { driver: d } }')),
    },
    /^secret "(\w+)" must declare either/,
    (values, key) => values.has(`secrets.${key}.driver`),
  ),
];

export const differences: readonly Difference[] = [...replaced, ...misread, ...refusedHere, ...refusedThere];
