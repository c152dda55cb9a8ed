/** Follows docs/first-cluster.md on guests, word for word. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { projectDir } from '../e2e/hosts.ts';
import { blocksOf, commandsOf, missingLines } from '../markdown.ts';
import type { Deb } from './files.ts';
import { eventually, type Firewall, type Guest } from './guest.ts';

export interface Step {
  /** Undefined for a step on each machine. */
  readonly host: string | undefined;
  /** A command, or `power on` or `power off`. */
  readonly line: string;
  readonly input?: string;
  /** What the command must print. */
  readonly shown?: string;
}

const page = readFileSync(join(projectDir, 'docs/first-cluster.md'), 'utf8');
/** A reader repeats these until the cluster has caught up. All others must work at once. */
const repeatable = /^curl|^tscluster (exec|\w+ ls|stack services|service logs)/;

/** The steps below a heading. */
export function stepsOf(heading: string): readonly Step[] {
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`the guide has no section "${heading}"`);
  return blocksOf(section).flatMap((block, at, blocks): readonly Step[] => {
    const { kind, text } = block;
    if (kind === 'test') return [{ host: text.replace(/.* /, ''), line: text.replace(/ \S+$/, '') }];
    if (kind === 'yaml') return [{ host: 'host1', line: `cat >${/^# (\S+)/.exec(text)?.[1]}`, input: text }];
    const shown = blocks[at + 1]?.kind === 'text' ? (blocks[at + 1]?.text ?? '') : '';
    return commandsOf(block).map((command, index, all) => (index === all.length - 1 ? { ...command, shown } : command));
  });
}

/** Creates the guest, opens the ports that the guide names, and installs the package as it says. */
export async function setUp(guest: Guest, firewall: Firewall, deb?: Deb): Promise<void> {
  await guest.create(firewall, deb);
  const [, tcp, udp] = /Open tcp\/(\d+) and udp\/(\d+)/.exec(page) ?? [];
  await guest.sh(
    firewall === 'ufw'
      ? `ufw allow ${tcp}/tcp; ufw allow ${udp}/udp`
      : `firewall-cmd --permanent --add-port=${tcp}/tcp --add-port=${udp}/udp; firewall-cmd --reload`,
  );
  for (const { line } of stepsOf('Install')) await guest.sh(line);
}

export class Reader {
  readonly #guests: readonly Guest[];
  #managerToken = '';

  constructor(guests: readonly Guest[]) {
    this.#guests = guests;
  }

  async follow(steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      const guest = this.#guests.find(({ name }) => name === step.host);
      if (guest === undefined) throw new Error(`there is no ${step.host}`);
      if (step.line === 'power off') await guest.cutPower();
      else if (step.line === 'power on') await guest.powerOn();
      else if (repeatable.test(step.line)) await eventually(() => this.#type(guest, step));
      else await this.#type(guest, step);
    }
  }

  async #type(guest: Guest, { line, input, shown = '' }: Step): Promise<void> {
    const { code, stdout, stderr } = await guest.run(line.replace('MANAGER_TOKEN', this.#managerToken), input);
    const missing = missingLines(shown, stdout + stderr);
    if (code !== 0 || missing.length > 0)
      throw new Error(`${guest.name}# ${line}\n${stdout}${stderr}exit code ${code}, missing: ${missing.join('\n')}`);
    this.#managerToken ||= /add a manager.*?(SWMTKN\S+)/s.exec(stdout)?.[1] ?? '';
  }
}
