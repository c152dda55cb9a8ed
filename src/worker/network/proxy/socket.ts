/** HAProxy's command socket. Its answers have no status, so callers read back what they changed. */
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { type Clock, deadline } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { answerCounts } from '../../../model/proxy.ts';
import { type MapName, pathsIn, successorPrefix } from './config.ts';
import type { Counts, Observed } from './plan.ts';

const answerLimitMs = 10_000;
/** HAProxy 2.6 drops a line that is longer than its buffer, without a word. */
const lineCharsMax = 8_000;

export interface ProxyInfo {
  readonly pid: number;
  readonly stamp: string;
}

export class ProxySocket {
  readonly dir: string;
  readonly #clock: Clock;

  constructor(dir: string, clock: Clock) {
    this.dir = dir;
    this.#clock = clock;
  }

  /** Errors: `deadline`, and the system's. */
  async ask(command: string): Promise<string> {
    const socket = connect(pathsIn(this.dir).socket);
    const silent = () => new ClusterError('deadline', `HAProxy does not answer within ${answerLimitMs / 1000} s`);
    try {
      socket.write(`${command}\n`);
      return (await deadline(this.#clock, answerLimitMs, text(socket), silent)).trim();
    } finally {
      socket.destroy();
    }
  }

  /** Runs the commands in order, many to a line. Returns all that HAProxy said. */
  async tell(commands: readonly string[]): Promise<string> {
    let [line, said] = ['', ''];
    for (const [at, command] of commands.entries()) {
      line += line === '' ? command : `;${command}`;
      if (line.length < lineCharsMax && at < commands.length - 1) continue;
      said += await this.ask(line);
      line = '';
    }
    return said;
  }

  /** The words of each line, without comments. */
  async list(command: string): Promise<readonly (readonly string[])[]> {
    const lines = (await this.ask(command)).split('\n');
    return lines.filter((line) => line !== '' && !line.startsWith('#')).map((line) => line.split(' '));
  }

  /** Undefined: no HAProxy listens. */
  async info(): Promise<ProxyInfo | undefined> {
    const said = await this.ask('show info').catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT' && error.code !== 'ECONNREFUSED') throw error;
    });
    if (said === undefined) return undefined;
    const pid = /^Pid: (\d+)$/m.exec(said)?.[1];
    if (pid === undefined) throw new ClusterError('unavailable', 'HAProxy has closed its socket without an answer');
    return { pid: Number(pid), stamp: /^description: (\S+)/im.exec(said)?.[1] ?? '' };
  }

  async rows(name: MapName): Promise<ReadonlyMap<string, string>> {
    const lines = await this.list(`show map ${pathsIn(this.dir).map(name)}`);
    return new Map(lines.map(([, key = '', value = '']) => [key, value]));
  }

  async observe(): Promise<Observed> {
    const [trusted, challenges, routes, table] = await Promise.all([
      this.rows('trusted'),
      this.rows('challenges'),
      this.rows('routes'),
      this.#table('show stat -1 4 -1'),
    ]);
    const tasks = table.filter((cell) => !cell('pxname').startsWith(successorPrefix));
    const servers = tasks.map((cell) => {
      const server = { sessions: Number(cell('scur')), seconds: Number(cell('lastchg')) };
      return [`${cell('pxname')}/${cell('svname')}`, { ...server, isEnabled: cell('status') !== 'MAINT' }] as const;
    });
    return { maps: { trusted, challenges, routes }, servers: new Map(servers) };
  }

  async counts(): Promise<Counts> {
    const table = await this.#table('show stat -1 2 -1');
    return new Map(table.map((cell) => [cell('pxname'), answerCounts((name) => Number(cell(`hrsp_${name}`)))]));
  }

  async #table(command: string): Promise<readonly ((column: string) => string)[]> {
    const lines = (await this.ask(command)).replace(/^# /, '').split('\n');
    const [head = [], ...rows] = lines.map((line) => line.split(','));
    return rows.map((row) => (column) => row[head.indexOf(column)] ?? '');
  }
}
