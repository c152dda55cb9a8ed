/** Reads the commands, files and expected output that a page of the documentation shows. */

export interface Block {
  /** The language of a fenced block, or `test` for a comment `<!-- test: TEXT -->`. */
  readonly kind: string;
  readonly text: string;
  /** The hosts that the paragraph before the block names, as in "as root on `host2` and `host3`". */
  readonly hosts?: readonly string[];
}

export interface ShownCommand {
  /** The host that its prompt or its block's paragraph names; undefined for the laptop. */
  readonly host: string | undefined;
  readonly line: string;
}

const blockPattern = /^ *```(\w*)\n(.*?)^ *```$|^<!-- test: (.*?) -->$/gms;

export function blocksOf(page: string): readonly Block[] {
  return [...page.matchAll(blockPattern)].map(({ 1: kind = 'test', 2: text, 3: step = '', index }) => ({
    kind,
    text: text ?? step,
    hosts: listNamedHosts(page.slice(0, index)),
  }));
}

/** Lists the hosts on which the last paragraph of `text` tells the reader to be root. */
function listNamedHosts(text: string): readonly string[] {
  const paragraph =
    text
      .replace(/<!--.*?-->/g, '')
      .trimEnd()
      .split('\n\n')
      .at(-1) ?? '';
  const [phrase = ''] = /as\sroot\son\s`host\d`(?:\sand\s`host\d`)*/i.exec(paragraph) ?? [];
  return phrase.match(/host\d/g) ?? [];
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

export function commandsOf({ kind, text, hosts = [] }: Block): readonly ShownCommand[] {
  if (kind !== 'sh') return [];
  const lines = [...text.replaceAll('\\\n', ' ').matchAll(/^ *(?:(\w+)[#$] )?(\S.*)$/gm)];
  return (hosts.length > 0 ? hosts : [undefined]).flatMap((named) =>
    lines.map(([, prompt, line = '']) => ({ host: prompt ?? named, line })),
  );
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
