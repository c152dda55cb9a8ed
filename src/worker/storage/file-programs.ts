/**
 * File calls that may never return, because an unreachable file server blocks every access. In the
 * daemon, such a call would occupy one of the few file threads. A child process therefore makes it,
 * with a time limit.
 */
import { mkdir, stat } from 'node:fs/promises';
import type { Clock } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { codeOf } from '../../lib/user-file.ts';
import { isMissing } from '../system/files.ts';
import { runUnqueued } from '../system/run.ts';
import type { Word } from '../system/shell.ts';
import { isRemote, mountTable } from './mount-table.ts';

export class FilePrograms {
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs a program, as `runUnqueued` does. */
  run(program: string, args: readonly Word[], limitMs?: number): Promise<string> {
    return runUnqueued(program, args, { clock: this.#clock, ...defined({ limitMs }) });
  }

  /** Whether the host path exists. With `create`, a missing one is created as a directory. */
  async isThere(path: string, create: boolean): Promise<boolean> {
    // A symlink may point anywhere, so any remote mount could block the call.
    if ((await mountTable()).some(isRemote)) return this.#isThereApart(path, create);
    return stat(path).then(
      () => true,
      async (error: unknown) => {
        if (!create && codeOf(error) === 'ENOTDIR') return false;
        if (!isMissing(error)) throw error;
        if (create) await mkdir(path, { recursive: true });
        return create;
      },
    );
  }

  async #isThereApart(path: string, create: boolean): Promise<boolean> {
    const script = 'test "$2" = false || mkdir -p -- "$1"; test ! -e "$1" || echo yes';
    return (await this.run('sh', ['-c', script, 'sh', path, `${create}`])) !== '';
  }
}
