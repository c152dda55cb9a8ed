/** The sysctls that test hosts change on the machine. A file keeps the earlier values, so that any process can restore them. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';

export class MachineSettings {
  readonly #file: string;

  constructor(file: string) {
    this.#file = file;
  }

  /** Notes today's values, which {@link restore} writes in this order. Names are paths below `/proc/sys`. */
  remember(...names: readonly string[]): void {
    const earlier = this.#load();
    for (const name of names) earlier[name] ??= readFileSync(`/proc/sys/${name}`, 'utf8');
    writeFileSync(this.#file, JSON.stringify(earlier));
  }

  /** Skips a setting that is high enough, or that this network namespace has no say in. */
  raise(name: string, value: number): void {
    const path = `/proc/sys/${name}`;
    if (!existsSync(path) || Number(readFileSync(path, 'utf8')) >= value) return;
    this.remember(name);
    writeFileSync(path, String(value));
  }

  restore(): void {
    for (const [name, value] of Object.entries(this.#load()))
      if (existsSync(`/proc/sys/${name}`)) writeFileSync(`/proc/sys/${name}`, value);
    rmSync(this.#file, { force: true });
  }

  #load(): Record<string, string> {
    return existsSync(this.#file) ? JSON.parse(readFileSync(this.#file, 'utf8')) : {};
  }
}
