/** A command's terminal, with xterm.js as the emulator that says what a user sees. */
import { createRequire } from 'node:module';

const { Terminal } = createRequire(import.meta.url)('@xterm/xterm');

export class Screen {
  readonly isTTY = true;
  columns: number;
  rows: number;
  readonly #terminal;
  /** The emulator parses later, so each step waits for those before it. */
  #steps: Promise<unknown> = Promise.resolve();

  constructor(columns: number, rows: number) {
    [this.columns, this.rows] = [columns, rows];
    this.#terminal = new Terminal({ cols: columns, rows, convertEol: true });
  }

  write(chunk: string | Uint8Array): void {
    this.#steps = this.#steps.then(() => new Promise((resolve) => this.#terminal.write(chunk, resolve)));
  }

  resize(columns: number, rows: number): void {
    [this.columns, this.rows] = [columns, rows];
    this.#steps = this.#steps.then(() => this.#terminal.resize(columns, rows));
  }

  /** Returns the lines as they are now, also those that have scrolled off. Wrapped rows are joined. */
  read(): Promise<string[]> {
    const lines = this.#steps.then(() => {
      const buffer = this.#terminal.buffer.active;
      const rows = Array.from({ length: buffer.length }, (_, at) => buffer.getLine(at));
      const text = rows.map((row) => `${row.isWrapped ? '' : '\n'}${row.translateToString(true)}`).join('');
      return text.replace(/^\n+/, '').trimEnd().split('\n');
    });
    this.#steps = lines;
    return lines;
  }
}
