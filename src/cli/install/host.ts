/** A host that `install` works on: root's shell and the daemon's API, both through ssh. */
import { createReadStream } from 'node:fs';
import type { SshAddress } from '../../client/address.ts';
import { Client } from '../../client/index.ts';
import { logIn } from '../../client/ssh/login.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { SerialQueue } from '../../lib/serial-queue.ts';
import { readUserStream } from '../../lib/user-file.ts';
import { asRoot } from './scripts.ts';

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

  /** Runs a script as root, and returns its output. Errors: `failed_precondition`. */
  async run(script: string, inputFile?: string): Promise<string> {
    const { input, text, ended } = await this.#logins.run(async () => {
      const login = logIn(this.address, asRoot(script));
      const output = await login.output;
      return { ...login, text: output && readUserStream(output, 'a file of settings', `the answer of ${this.name}`) };
    });
    const file = inputFile === undefined ? undefined : createReadStream(inputFile);
    // The script notices a file that is cut short.
    if (file === undefined) input.end();
    else file.on('error', () => input.end()).pipe(input);
    const [answer, { code, reason }] = await Promise.all([text, ended]).finally(() => file?.destroy());
    if (answer === undefined || code !== 0) throw new ClusterError('failed_precondition', reason);
    return answer.toString();
  }
}
