import type { Kernel } from '../kernel.ts';

/** A kernel that notes what its programs are given to change. */
export class NotedKernel implements Kernel {
  readonly given: string[] = [];
  readonly #answer: (program: string, args: readonly string[]) => string;
  /** While this is set, every `change` fails with this error. */
  error: Error | undefined;

  /** `answer` gives the output of the programs that only read. */
  constructor(answer: (program: string, args: readonly string[]) => string = () => '') {
    this.#answer = answer;
  }

  get changes(): number {
    return this.given.length;
  }

  async read(program: string, args: readonly string[]): Promise<string> {
    return this.#answer(program, args);
  }

  async change(program: string, args: readonly string[], input = ''): Promise<string> {
    this.given.push([program, ...args].join(' ') + (input === '' ? '' : `\n${input}`));
    if (this.error !== undefined) throw this.error;
    return '';
  }

  /** Pretends that every setting exists and has a wrong value. */
  async setting(): Promise<string | undefined> {
    return '';
  }

  async set(path: string, value: string): Promise<void> {
    this.given.push(`${path} = ${value}`);
  }
}
