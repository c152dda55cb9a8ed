/** The file in which a scenario's tasks note their own starts, signals and ends. */
import { readFileSync } from 'node:fs';

/** Every task's script begins with this. `/j` is the scenario's folder, and `V` the release. */
export const prelude = `say() { read t _ </proc/uptime; echo "$t $1 $V $NODE $TASK $SLOT" >>/j/journal; }
nap() { sleep $1 & wait $!; }
idle() { while :; do nap 999; done; }
upon() { until [ -e /j/$1 ]; do nap 1; done; }
once() { mkdir /j/once.$1 2>/dev/null; }
quit() { say end; exit $1; }
trap 'say TERM; quit 0' TERM
say start
`;

export interface Line {
  /** Seconds since the machine's boot. */
  readonly at: number;
  readonly what: string;
  readonly release: string;
  readonly node: string;
  readonly task: string;
  readonly slot: string;
}

function countEach(items: readonly string[]): ReadonlyMap<string, number> {
  return new Map(items.toSorted().map((item) => [item, items.filter((other) => other === item).length]));
}

/** Turns `a b a` into `2×a b`. */
export function tally(items: readonly string[]): string {
  return [...countEach(items)].map(([item, count]) => (count > 1 ? `${count}×${item}` : item)).join(' ');
}

/** An event is a word such as `start`, or that word with a release: `start2`. */
export class Journal {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  list(event?: string): readonly Line[] {
    const texts = readFileSync(this.#path, 'utf8').split('\n').filter(Boolean);
    const lines = texts.map((text) => {
      const [at, what = '', release = '', node = '', task = '', slot = ''] = text.split(' ');
      return { at: Number(at), what, release, node, task, slot };
    });
    return lines.filter(({ what, release }) => event === undefined || event === what || event === what + release);
  }

  findFirst(event: string): Line {
    const [line] = this.list(event);
    if (line === undefined) throw new Error(`no task has noted "${event}"`);
    return line;
  }

  count(event: string): number {
    return this.list(event).length;
  }

  /** Gives all events in order, such as `start1 TERM1 end1 start2`. */
  tell(): string {
    return this.list()
      .map(({ what, release }) => what + release)
      .join(' ');
  }

  /** Gives the seconds from the first `from` to the next `to`, or NaN. */
  measure(from: string, to: string): number {
    const begin = this.list(from)[0]?.at ?? Number.NaN;
    const end = this.list(to).find(({ at }) => at > begin)?.at ?? Number.NaN;
    return Math.round((end - begin) * 10) / 10;
  }

  /** Gives, after each line, how many processes have started and not yet noted `last`. */
  traceAlive(last: 'TERM' | 'end' = 'end'): readonly number[] {
    let count = 0;
    return this.list().map(({ what }) => (count += Number(what === 'start') - Number(what === last)));
  }

  countMostAlive(): number {
    return Math.max(...this.traceAlive());
  }

  /** Gives the node of each living process. */
  listNodes(): readonly string[] {
    const ended = new Set(this.list('end').map(({ task }) => task));
    return this.list('start').flatMap(({ task, node }) => (ended.has(task) ? [] : node));
  }

  /** Gives the living processes per node, such as `1+2`. */
  describeSpread(): string {
    return [...countEach(this.listNodes()).values()].sort().join('+');
  }
}
