/** A host that `install` works on: root's shell and the daemon's API, both through ssh. */
import { createReadStream } from 'node:fs';
import type { SshAddress } from '../../client/address.ts';
import { Client } from '../../client/index.ts';
import { logIn } from '../../client/ssh/login.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { SerialQueue } from '../../lib/serial-queue.ts';
import { readUserStream } from '../../lib/user-file.ts';
import type { Package } from './release.ts';
import {
  asRoot,
  endPauseScript,
  type Facts,
  factsScript,
  installScript,
  installStagedScript,
  journalScript,
  type Pause,
  parseFacts,
  stageScript,
  startScript,
  stopScript,
  verifyScript,
} from './scripts.ts';

/** Is called once a login has succeeded, and resolves when its script may act. */
export type Gate = () => Promise<void>;

interface Input {
  readonly gate?: Gate | undefined;
  readonly head?: string | Buffer;
  /** The path of a file that follows `head`. */
  readonly path?: string;
}

export class Host {
  /** The host's address as the user wrote it, without the login name. */
  readonly name: string;
  readonly address: SshAddress;
  readonly client: Client;
  readonly #logins: SerialQueue;

  /** Hosts share `logins`, so that only one ssh at a time asks for a password. */
  constructor(address: SshAddress, logins: SerialQueue) {
    this.name = address.login.replace(/.*@/, '') + (address.port === undefined ? '' : `:${address.port}`);
    this.address = address;
    this.client = new Client(address);
    this.#logins = logins;
  }

  async readFacts(): Promise<Facts> {
    return parseFacts(await this.#run(factsScript(this.address.path)));
  }

  readJournal(): Promise<string> {
    return this.#run(journalScript);
  }

  /** Has the package's program open a backup file, and leaves nothing on the host. */
  async verify({ sha256, path }: Package, backup: Buffer, secret: string): Promise<void> {
    const head = Buffer.concat([Buffer.from(`${secret}\n`), backup]);
    await this.#run(verifyScript(sha256, backup.length), { head, path });
  }

  /** Sends and installs the package, which restarts the daemon. */
  async install({ sha256, path }: Package): Promise<void> {
    await this.#run(installScript(sha256), { path });
  }

  /** Sends the package, and has apt download what it needs. */
  async stage({ sha256, path }: Package): Promise<void> {
    await this.#run(stageScript(sha256), { path });
  }

  /** Installs the package of `stage`, and leaves the daemon stopped. */
  async installStaged({ sha256 }: Package): Promise<void> {
    await this.#run(installStagedScript(sha256));
  }

  async stop(pause: Pause, gate?: Gate): Promise<void> {
    await this.#run(stopScript(pause), { gate, head: '\n' });
  }

  async start(gate?: Gate): Promise<void> {
    await this.#run(startScript, { gate, head: '\n' });
  }

  /** Removes what `stage` and `stop` have left. */
  async endPause(): Promise<void> {
    await this.#run(endPauseScript);
  }

  /**
   * Runs a script as root, and returns its output. Errors: `failed_precondition`, and the gate's.
   */
  async #run(script: string, { gate, head = '', path }: Input = {}): Promise<string> {
    const { input, output, text, ended } = await this.#logins.run(async () => {
      const login = logIn(this.address, asRoot(script));
      const output = await login.output;
      const text = output && readUserStream(output, 'a file of settings', `the answer of ${this.name}`);
      return { ...login, output, text };
    });
    if (output !== undefined)
      await gate?.().catch((error: unknown) => {
        input.end();
        throw error;
      });
    input.write(head);
    const file = path === undefined ? undefined : createReadStream(path);
    // The script notices a file that is cut short.
    if (file === undefined) input.end();
    else file.on('error', () => input.end()).pipe(input);
    const [answer, { code, reason }] = await Promise.all([text, ended]).finally(() => file?.destroy());
    if (answer === undefined || code !== 0) throw new ClusterError('failed_precondition', reason);
    return answer.toString();
  }
}
