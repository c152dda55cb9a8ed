/** The chat of the cluster's operator. It must hear of no problem that a step has not caused. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';
import { createClient } from '../../src/client/index.ts';
import { isFault } from '../../src/model/problem.ts';
import type { Site } from './site.ts';

/** How the apps fail while their databases are away. */
export const withoutDatabase = /keeps failing|is restarted|mostly with 5xx|no task has run/;
/** Each step checks the failures that its clients meet. Those of several steps may add up to this. */
const someErrors = /has answered over 5% of its requests with 5xx/;
/** What a host causes that is away. */
export const withoutHost = ({ name }: { readonly name: string }) => new RegExp(`(node|manager) ${name}\\b`);

export class Messages {
  /** One line for each problem that was told. */
  readonly problems: string[] = [];
  #caused: RegExp[] = [];
  readonly unexpected: string[] = [];
  readonly #server = createServer(async (request, response) => {
    const { text = '' } = await json(request).catch(() => ({}));
    console.log(text);
    const lines = text.match(/^(critical|warning): .*/gm) ?? [];
    this.problems.push(...lines);
    this.unexpected.push(...lines.filter((line) => ![someErrors, ...this.#caused].some((one) => one.test(line))));
    response.end();
  });

  async listen({ hosts, manager }: Site): Promise<void> {
    await once(this.#server.listen(0, hosts.outside), 'listening');
    await manager.ok(['secret', 'create', 'chat', '-'], `http://${hosts.outside}:${this.#server.address().port}`);
    await manager.ok(['update', '--notify', 'chat']);
  }

  /** A step names the problems of its fault. They are told if the machine takes a minute for it. */
  allow(...patterns: RegExp[]): void {
    this.#caused.push(...patterns);
  }

  /** After a step. A pattern stays only while the cluster still has its problem, which it may yet tell. */
  async withdraw({ manager }: Site): Promise<void> {
    const client = createClient({ socketPath: manager.socket });
    const present = (await client.problems().finally(() => client.close())).filter(isFault);
    this.#caused = this.#caused.filter((pattern) => present.some(({ text }) => pattern.test(text)));
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }
}
