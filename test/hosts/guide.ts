/** Follows docs/first-cluster.md on guests, word for word. The first that is on is the laptop. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { DataPathMode } from '../../src/model/networks/data-path.ts';
import { projectDir } from '../e2e/hosts.ts';
import { blocksOf, commandsOf, missingLines } from '../support/markdown.ts';
import { bePatient } from './checks.ts';
import { type Content, eventually, type Firewall, type Guest } from './guest.ts';

export interface Step {
  /** Undefined for a step on the laptop, or on each machine. */
  readonly host: string | undefined;
  /** A command, or `power on` or `power off`. */
  readonly line: string;
  readonly input?: string;
  /** What the command must print. */
  readonly shown?: string;
}

/** A reader repeats these until the cluster has caught up. All others must work at once. */
const repeatable = /^curl|^tscluster (exec|\w+ ls|stack services|service logs)/;

/** With whole paths, so that an edit of another page does not void the guests' pass in the release check. */
const pages = { 'first-cluster': 'docs/first-cluster.md', install: 'docs/install.md', firewalls: 'docs/firewalls.md' };

function read(page: keyof typeof pages): string {
  return readFileSync(join(projectDir, pages[page]), 'utf8');
}

/** The steps below a heading. */
export function stepsOf(heading: string, page: keyof typeof pages = 'first-cluster'): readonly Step[] {
  const section = read(page)
    .split(/^## /m)
    .find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`the guide has no section "${heading}"`);
  return blocksOf(section).flatMap((block, at, blocks): readonly Step[] => {
    const { kind, text } = block;
    if (kind === 'test') return [{ host: text.replace(/.* /, ''), line: text.replace(/ \S+$/, '') }];
    if (kind === 'yaml') return [{ host: 'host1', line: `cat >${/^# (\S+)/.exec(text)?.[1]}`, input: text }];
    const shown = blocks[at + 1]?.kind === 'text' ? (blocks[at + 1]?.text ?? '') : '';
    return commandsOf(block).map((command, index, all) => (index === all.length - 1 ? { ...command, shown } : command));
  });
}

/** The manual's commands that open the cluster's ports. A plain data path has another UDP port. */
export function openingOf(firewall: Firewall, dataPath: DataPathMode): readonly string[] {
  const program = { ufw: 'ufw', firewalld: 'firewall-cmd' }[firewall];
  const opening = blocksOf(read('firewalls')).find(({ text }) => text.startsWith(program));
  if (opening === undefined) throw new Error(`docs/firewalls.md has no commands for ${firewall}`);
  const lines = commandsOf(opening).map(({ line }) => line);
  return dataPath === 'plain' ? lines.map((line) => line.replace(/2377(?= proto(col)?.udp)/, '4789')) : lines;
}

/** Creates the guest, and opens its firewall for the cluster and its routes as the manual says. */
export async function setUp(
  guest: Guest,
  firewall: Firewall,
  content: Content,
  dataPath: DataPathMode = 'encrypted',
): Promise<void> {
  const routes = {
    ufw: 'ufw allow 80,443/tcp',
    firewalld: 'firewall-cmd --permanent --add-service=http --add-service=https',
  }[firewall];
  await guest.create(firewall, [routes, ...openingOf(firewall, dataPath)], content);
}

/** A cluster of one guest, whose package is installed by hand. */
export async function foundAlone(guest: Guest): Promise<void> {
  await setUp(guest, 'ufw', 'dependencies', 'plain');
  await guest.copyPackage();
  for (const { line } of stepsOf('Installing by hand', 'install')) await guest.sh(line);
  await guest.ok(['init', '--advertise-addr', guest.address, '--data-path', 'plain']);
  await guest.ok(bePatient);
}

export class Reader {
  readonly #guests: readonly Guest[];

  constructor(guests: readonly Guest[]) {
    this.#guests = guests;
  }

  async follow(steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      const guest = this.#guests.find(({ name, isOn }) => (step.host === undefined ? isOn : name === step.host));
      if (guest === undefined) throw new Error(`there is no ${step.host}`);
      if (step.line === 'power off') await guest.cutPower();
      else if (step.line === 'power on') await guest.powerOn();
      else if (repeatable.test(step.line)) await eventually(() => this.#type(guest, step));
      else await this.#type(guest, step);
    }
  }

  async #type(guest: Guest, { line, input, shown = '' }: Step): Promise<void> {
    const { code, stdout, stderr } = await guest.run(line, input);
    const missing = missingLines(shown, stdout + stderr);
    if (code !== 0 || missing.length > 0)
      throw new Error(`${guest.name}# ${line}\n${stdout}${stderr}exit code ${code}, missing: ${missing.join('\n')}`);
  }
}
