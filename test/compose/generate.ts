/** Makes a small Compose project of a seed. Its files share a few keys, so that they collide. */
import { fraction, type Random, seededRandom } from '../../src/lib/random.ts';
import { isRecord } from '../../src/lib/record.ts';
import { canOverride } from '../integration/merge-forms.ts';
import { entryForms, Raw, serviceForms } from './forms.ts';

export interface Project {
  /** The texts, by their path. */
  readonly files: Readonly<Record<string, string>>;
  /** The files that the command names. */
  readonly named: readonly string[];
  readonly shell: Readonly<Record<string, string>>;
  readonly stack?: string;
  readonly profiles?: readonly string[];
  readonly envFile?: string;
}

export function generateProject(seed: number): Project {
  return new Generator(seededRandom(seed)).generate();
}

type Mapping = Record<string, unknown>;

/** The keys whose merge has rules of its own come up more often. */
const frequentKeys = [
  'command',
  'depends_on',
  'env_file',
  'environment',
  'networks',
  'ports',
  'profiles',
  'secrets',
  'volumes',
];

/** Each folder has its own files, so that a path which begins in the wrong folder shows. */
function listEnvFiles(folder: string): Record<string, string> {
  return {
    [`${folder}one.env`]: `A=one in ${folder}\nONE=1\n`,
    [`${folder}two.env`]: `# two\nexport A="two\\t${folder}" # note\nTWO='$A'\n`,
    [`${folder}raw.env`]: `RAW="$A" # ${folder}\n`,
    [`${folder}uses.env`]: 'USES_OUTER=${OUTER:-none}\nUSES_INNER=${INNER:-none}\nUSES_ONE=${ONE:-none}\n',
  };
}

class Generator {
  readonly #random: Random;
  readonly #keys: readonly string[];
  readonly #sections: readonly string[];
  readonly #files: Record<string, string> = Object.assign({}, ...['', 'base/', 'inc/', 'other/'].map(listEnvFiles));
  readonly #shell: Record<string, string> = { SHELL_ONLY: 'shell' };
  /** The lines of `.env`, and those of the included project's. */
  readonly #outer = ['OUTER=outer'];
  readonly #inner = ['INNER=inner', 'OUTER=hidden'];
  /** The anchors of the file that is being written. */
  #anchors: string[] = [];
  #isIncluded = false;
  #isLater = false;
  #names = 0;
  /** Inside `!override`, a further tag has nothing to take back. */
  #isOverride = false;

  constructor(random: Random) {
    this.#random = random;
    const some = (all: readonly string[], count: number) => Array.from({ length: count }, () => this.#pick(all));
    this.#keys = [...new Set([...some(Object.keys(serviceForms), 4), ...some(frequentKeys, 2)])];
    this.#sections = some(Object.keys(entryForms), this.#pick([0, 1, 1]));
  }

  generate(): Project {
    const include = this.#chance(0.4) ? this.#writeIncludes() : undefined;
    this.#write('base/common.yaml', () => ({
      services: { root: this.#service('root', { image: 'root' }), base: this.#service('base', { extends: 'root' }) },
    }));
    const included = include === undefined ? [] : ['inner'];
    const named = ['compose.yaml', 'second.yaml', 'third.yaml'].slice(0, this.#pick([1, 2, 2, 2, 3]));
    this.#write('compose.yaml', () => ({
      name: 'declared',
      include,
      services: {
        db: { image: 'db' },
        cache: { image: 'cache', ...(this.#chance(0.03) && { profiles: ['off'] }) },
        web: this.#service('web', { image: 'web', ...this.#extend([]) }),
        api: this.#service('api', { image: 'api', ...this.#extend(['web', ...included]) }),
        ...this.#overrides(included),
      },
      ...this.#declare(),
    }));
    this.#isLater = true;
    for (const name of named.slice(1))
      this.#write(name, () => ({ services: this.#overrides(['web', 'api', ...included]), ...this.#overrideEntries() }));
    const command = this.#chooseCommand();
    this.#files[command.envFile ?? '.env'] = this.#outer.join('\n');
    return { files: this.#files, named, shell: this.#shell, ...command };
  }

  #chooseCommand(): Pick<Project, 'stack' | 'profiles' | 'envFile'> {
    const setVariable = (name: string, value: string) =>
      this.#chance(0.5) ? this.#outer.push(`${name}=${value}`) : Object.assign(this.#shell, { [name]: value });
    if (this.#chance(0.4)) setVariable('COMPOSE_PROJECT_NAME', 'variable');
    if (this.#chance(0.5)) setVariable('COMPOSE_PROFILES', this.#pick(['on', 'other, on', 'on,off', '*']));
    return {
      ...(this.#chance(0.6) && { stack: 'argument' }),
      ...(this.#chance(0.3) && { profiles: this.#pick([['on'], ['on', 'off']]) }),
      ...(this.#chance(0.15) && { envFile: 'named.env' }),
    };
  }

  /** Writes the included projects, and returns the value of `include`. */
  #writeIncludes(): unknown[] {
    this.#isIncluded = true;
    const secrets = { inner: this.#pick([{ file: 'one.env' }, { environment: 'INNER' }]) };
    this.#write('inc/compose.yaml', () => ({
      services: { inner: this.#service('inner', { image: 'inner', ...this.#extend([], '../') }) },
      secrets,
    }));
    this.#write('inc/second.yaml', () => ({ services: this.#overrides(['inner']) }));
    this.#isIncluded = false;
    const first = this.#pick([
      'inc/compose.yaml',
      { path: ['inc/compose.yaml', 'inc/second.yaml'] },
      { path: 'inc/compose.yaml', env_file: 'inner.env' },
      { path: 'inc/compose.yaml', project_directory: 'other' },
    ]);
    for (const name of ['inc/.env', 'other/.env', 'inner.env'])
      this.#files[name] = [...this.#inner, `FROM=${name}`].join('\n');
    const other = this.#chance(0.1) ? 'inner' : 'other';
    this.#write('other/compose.yaml', () =>
      this.#chance(0.3)
        ? { include: ['../inc/compose.yaml'] }
        : { services: { [other]: this.#service(other, { image: 'other', working_dir: '/${FROM}' }) } },
    );
    return this.#chance(0.4) ? [first, 'other/compose.yaml'] : [first];
  }

  #extend(neighbours: readonly string[], up = ''): Mapping {
    if (this.#chance(0.6)) return {};
    const others = ['base', 'root'].map((service) => ({ file: `${up}base/common.yaml`, service }));
    return { extends: this.#pick([...others, ...neighbours, ...neighbours.map((service) => ({ service }))]) };
  }

  #overrides(names: readonly string[]): Mapping {
    const entries = names
      .filter(() => this.#chance(0.75))
      .map((name) => {
        if (this.#chance(0.03)) return [name, this.#replaceService(name)];
        return [name, this.#service(name, this.#chance(0.1) ? this.#extend([], this.#isIncluded ? '../' : '') : {})];
      });
    return Object.fromEntries(entries);
  }

  #replaceService(name: string): unknown {
    this.#isOverride = true;
    const service = this.#service(name, { image: 'new' });
    this.#isOverride = false;
    return this.#tag('!override', service);
  }

  /** Declares all that the forms of services name. */
  #declare(): Mapping {
    const stored = () => ({ dev: { file: 'one.env' }, test: { file: 'one.env' }, prod: { file: 'two.env' } });
    const all = { networks: { proxy: {} }, volumes: { dev: {}, prod: null }, secrets: stored(), configs: stored() };
    for (const section of this.#sections) {
      const entry = this.#pickEntry(section);
      const hasSource = ['external', 'environment', 'content'].some((key) => entry?.[key]);
      all[section][nameIn(section)] = hasSource ? entry : { ...all[section][nameIn(section)], ...entry };
    }
    return all;
  }

  #overrideEntries(): Mapping {
    const entries = this.#sections.map((section) => {
      const entry = { ...this.#pickEntry(section) };
      if (this.#chance(0.05)) return [section, { [nameIn(section)]: this.#tag('!override', entry) }];
      const reset = this.#pick(['external', 'name', 'labels', 'driver_opts']);
      if (this.#chance(0.3)) entry[reset] = this.#tag('!reset', null);
      if (('environment' in entry || 'content' in entry) && this.#chance(0.7)) entry.file = this.#tag('!reset', null);
      return [section, { [nameIn(section)]: this.#share(entry) }];
    });
    return Object.fromEntries(entries);
  }

  #service(name: string, given: Mapping): unknown {
    const [own, shared]: Mapping[] = [{ ...given }, {}];
    const usesMerge = this.#chance(0.3);
    for (const key of this.#keys.filter(() => this.#chance(0.55))) {
      const isShared = usesMerge && this.#chance(0.6);
      setPath(isShared ? shared : own, key, this.#value(key, name));
      if (isShared && this.#chance(0.15)) setPath(own, key, this.#value(key, name));
    }
    if (!usesMerge) return this.#share(own);
    const alias = this.#anchor(shared);
    return { '<<': this.#chance(0.2) ? [this.#anchor({ 'x-note': 1 }), alias] : alias, ...own };
  }

  #value(key: string, service: string): unknown {
    const isUsual = this.#chance(0.9);
    const form = this.#pick(serviceForms[key].filter((one) => !isUsual || this.#suitsCompose(key, one)));
    const value = changeTexts(form, (text) => this.#hide(text.replace('SERVICE', service)));
    if (this.#isOverride) return value;
    if (key !== 'image' && this.#chance(0.01)) return null;
    if (key !== 'image' && this.#chance(0.1)) return this.#tag('!reset', this.#pick([null, []]));
    if (isMapping(value) && Object.keys(value).length > 0 && this.#chance(0.12))
      return { ...value, [this.#pick(Object.keys(value))]: this.#tag('!reset', null) };
    return value !== null && this.#chance(0.1) ? this.#tag('!override', value) : this.#share(value);
  }

  /** Whether Compose is likely to accept the form here. Most projects must be valid for both. */
  #suitsCompose(key: string, form: unknown): boolean {
    if (key === 'depends_on' && isMapping(form))
      return this.#isLater || Object.values(form).every((use) => use.condition);
    return canOverride(key, form) && !(key === 'ports' && form[0].source);
  }

  /** Picks a top-level entry. Compose refuses many that have a `content` or a `driver`. */
  #pickEntry(section: string): Mapping | null {
    const entry = this.#pick(entryForms[section]);
    return entry?.content || entry?.driver === 'vault' ? this.#pick(entryForms[section]) : entry;
  }

  /** Sometimes puts a text behind a variable. A source that loses has a wrong value. */
  #hide(text: string): string {
    if (/[$'"]/.test(text) || !this.#chance(0.1)) return text;
    const name = `V${++this.#names}`;
    const place = this.#pick(['default', 'shell', 'file', 'file']);
    if (place === 'default') return `\${${name}${this.#pick([':-', '-'])}${text}}`;
    if (place === 'shell') this.#shell[name] = text;
    (this.#isIncluded ? this.#inner : this.#outer).push(`${name}='${place === 'shell' ? 'wrong' : text}'`);
    return this.#pick([`$${name}`, `\${${name}}`, `\${${name}?needed}`]);
  }

  #tag(tag: string, value: unknown): unknown {
    return this.#share(new Raw(`${tag} ${formatYaml(value)}`));
  }

  /** Sometimes puts a value behind an anchor. */
  #share(value: unknown): unknown {
    return !this.#isOverride && this.#chance(0.12) ? this.#anchor(value) : value;
  }

  #anchor(value: unknown): Raw {
    if (value instanceof Raw && value.text.startsWith('*')) return value;
    const name = `a${++this.#names}`;
    this.#anchors.push(`x-${name}: &${name} ${formatYaml(value)}\n`);
    return new Raw(`*${name} `);
  }

  #write(name: string, make: () => Mapping): void {
    this.#anchors = [];
    const sections = Object.entries(make()).filter(([, value]) => value !== undefined);
    const lines = sections.map(([key, value]) => {
      const entries = isMapping(value) ? Object.entries(value) : [];
      const body = entries.map(([inner, entry]) => `\n  ${inner}: ${formatYaml(entry)}`).join('');
      return `${key}:${body || ` ${formatYaml(value)}`}\n`;
    });
    this.#files[name] = [...this.#anchors, ...lines].join('');
  }

  #chance(share: number): boolean {
    return fraction(this.#random) < share;
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(fraction(this.#random) * items.length)];
  }
}

/** The entry of a section that the files change. */
function nameIn(section: string): string {
  return section === 'networks' ? 'proxy' : 'dev';
}

function isMapping(value: unknown): value is Mapping {
  return isRecord(value) && !(value instanceof Raw);
}

/** Sets the value at a dotted path, unless a value on the way is no mapping. */
function setPath(mapping: Mapping, path: string, value: unknown): void {
  const [key, ...rest] = path.split('.');
  if (rest.length === 0) mapping[key] = value;
  else if (isMapping((mapping[key] ??= {}))) setPath(mapping[key], rest.join('.'), value);
}

function changeTexts(value: unknown, change: (text: string) => string): unknown {
  if (typeof value === 'string') return change(value);
  if (Array.isArray(value)) return value.map((item) => changeTexts(item, change));
  if (!isMapping(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, changeTexts(item, change)]));
}

function formatYaml(value: unknown): string {
  if (value instanceof Raw) return value.text;
  if (Array.isArray(value)) return `[${value.map(formatYaml).join(', ')}]`;
  if (!isMapping(value)) return JSON.stringify(value);
  return `{ ${Object.entries(value)
    .map(([key, item]) => `${key}: ${formatYaml(item)}`)
    .join(', ')} }`;
}
