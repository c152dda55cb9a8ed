/** Reads the commands, files and expected output that a page of the documentation shows. */

export interface Block {
  /** The language of a fenced block, or `test` for a comment `<!-- test: TEXT -->`. */
  readonly kind: string;
  readonly text: string;
}

export interface ShownCommand {
  /** The machine that its prompt names; undefined without a prompt. */
  readonly host: string | undefined;
  readonly line: string;
}

const blockPattern = /^ *```(\w*)\n(.*?)^ *```$|^<!-- test: (.*?) -->$/gms;

export function blocksOf(page: string): readonly Block[] {
  return [...page.matchAll(blockPattern)].map(([, kind = 'test', text, step = '']) => ({ kind, text: text ?? step }));
}

/** The text from this heading to the next. A single `#` starts the title or a file's comment. */
export function sectionOf(page: string, heading: string): string {
  const section = page.split(/^##+ /m).find((text) => text.replace(/^# /, '').startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`no section "${heading}"`);
  return section;
}

export function proseOf(page: string): string {
  return page.replace(blockPattern, '');
}

export function commandsOf({ kind, text }: Block): readonly ShownCommand[] {
  if (kind !== 'sh') return [];
  const lines = text.replaceAll('\\\n', ' ').matchAll(/^ *(?:(\w+)[#$] )?(\S.*)$/gm);
  return [...lines].map(([, host, line = '']) => ({ host, line }));
}

/**
 * The lines of `shown` that `output` lacks. `…` stands for any text, and spacing does not count.
 */
export function missingLines(shown: string, output: string): readonly string[] {
  return shown.split('\n').filter((line) => {
    const literal = line.trim().replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
    return !new RegExp(literal.replaceAll('…', '.*').replace(/ +/g, '[ \\t]+')).test(output);
  });
}
