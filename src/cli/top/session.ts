/** `tscluster top`: connects keys, the live state and usage with the screen. It changes nothing. */
import { PassThrough } from 'node:stream';
import type { Client } from '../../client/index.ts';
import { type Cancel, sleep } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import { type ClusterUsage, usageStepMs } from '../../model/messages/usage.ts';
import { emptyState } from '../../presentation/state.ts';
import { watchCluster } from '../../presentation/watch.ts';
import { Detached } from '../container/relay.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { type Action, actions } from './actions.ts';
import { redraw, screenOf } from './screen.ts';
import { type Data, type Row, tableOf } from './table.ts';
import { firstView, keysOf, press, selectedIndex } from './view.ts';

/**
 * Shows the screen of `top`, and resolves when the user quits. Errors: without a terminal, or
 * without a manager at the start.
 */
export async function showTop(ctx: Context): Promise<void> {
  if (!ctx.terminal.isTTY || ctx.stdout.isTTY !== true)
    throw new CliError(
      'Error: top without a container needs a terminal. In scripts, use: tscluster stats --service --no-stream',
    );
  const client = await ctx.client();
  await client.nodes.list({ role: ['manager'] });
  await new Session(ctx, client).run();
}

class Session {
  readonly #ctx: Context;
  readonly #client: Client;
  #view = firstView;
  #state = emptyState;
  #usage: ClusterUsage | undefined;
  #usageError = '';
  #usageReader = new AbortController();
  #notice = '';
  #drawn: readonly string[] = [];
  #notices: number | undefined;
  /** Set while the full screen is shown. */
  #leaveScreen: Cancel | undefined;
  /** Set while an action has the terminal. */
  #actionInput: PassThrough | undefined;
  readonly #ended = new AbortController();

  constructor(ctx: Context, client: Client) {
    this.#ctx = ctx;
    this.#client = client;
  }

  async run(): Promise<void> {
    const { terminal } = this.#ctx;
    const restore = terminal.setRaw();
    const cancelResize = terminal.onResize(() => this.#draw([]));
    try {
      this.#show();
      await Promise.race([this.#readKeys(), this.#readState()]);
    } finally {
      this.#hide();
      cancelResize();
      restore();
      this.#actionInput?.end();
      this.#ended.abort();
    }
  }

  async #readKeys(): Promise<void> {
    // Leaving a `for await` would close the terminal before its mode is restored.
    const input = this.#ctx.terminal.read(this.#ended.signal)[Symbol.asyncIterator]();
    for (let next = await input.next(); next.done !== true; next = await input.next()) {
      if (this.#actionInput?.writable === true) this.#actionInput.write(next.value);
      for (const key of keysOf(Buffer.from(next.value).toString())) {
        if (this.#actionInput !== undefined) break;
        if (key === 'ctrl-c' || (key === 'q' && this.#view.mode === 'browse')) return;
        this.#press(key);
      }
      this.#draw();
    }
  }

  async #readState(): Promise<void> {
    for await (const state of watchCluster(this.#client, this.#ctx.clock, this.#ended.signal)) {
      this.#state = state;
      this.#draw();
    }
  }

  /** Polls the usage of only what is shown, until this method is called again. */
  async #readUsage(): Promise<void> {
    this.#usageReader.abort();
    this.#usageReader = new AbortController();
    const { signal } = this.#usageReader;
    const { subject } = this.#view;
    const query = subject === undefined ? {} : { [subject.kind]: subject.id, history: true };
    this.#usage &&= { ...this.#usage, history: [] };
    while (!signal.aborted) {
      const answer = await this.#client.usage(query, signal).catch(messageOf);
      if (signal.aborted) return;
      [this.#usage, this.#usageError] = typeof answer === 'string' ? [undefined, `No usage: ${answer}`] : [answer, ''];
      this.#draw();
      await sleep(this.#ctx.clock, usageStepMs, signal).catch(() => {});
    }
  }

  #press(key: string): void {
    const before = this.#view;
    const { rows } = tableOf(before, this.#data());
    this.#notice = '';
    this.#view = press(before, key, rows);
    if (this.#view.subject !== before.subject) void this.#readUsage();
    const action = before.mode === 'browse' ? actions[key] : undefined;
    if (action === undefined) return;
    const row = rows[selectedIndex(before, rows)];
    if (row === undefined || row.kind === 'node') this.#notice = 'Select a service or a task first.';
    else void this.#act(action, row);
  }

  async #act(action: Action, row: Row): Promise<void> {
    const input = new PassThrough();
    this.#actionInput = input;
    this.#hide();
    try {
      await action(this.#ctx, row, input);
    } catch (error) {
      if (error instanceof Detached)
        this.#ctx.stdout.write('\r\n'); // ends the shell's prompt
      else this.#notice = messageOf(error);
    }
    input.end();
    this.#actionInput = undefined;
    if (!this.#ended.signal.aborted) this.#show();
  }

  #show(): void {
    this.#leaveScreen = this.#ctx.terminal.fullScreen();
    void this.#readUsage();
    this.#draw([]);
  }

  #hide(): void {
    this.#usageReader.abort();
    this.#leaveScreen?.();
    this.#leaveScreen = undefined;
  }

  #data(): Data {
    return { state: this.#state, usage: this.#usage, now: this.#ctx.clock.now() };
  }

  /** Draws the view. `shown` are the lines that the terminal has now. */
  #draw(shown = this.#drawn): void {
    if (this.#leaveScreen === undefined) return;
    const { terminal, env, stdout } = this.#ctx;
    const size = terminal.size() ?? { width: 80, height: 24 };
    const options = { ...size, hasColour: !env['NO_COLOR'], notice: this.#notice || this.#usageError };
    this.#drawn = screenOf(this.#view, this.#data(), options);
    const notices = this.#ctx.countNotices?.();
    stdout.write(redraw(notices === this.#notices ? shown : [], this.#drawn));
    this.#notices = notices;
  }
}
