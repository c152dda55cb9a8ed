/** What the user of `tscluster top` looks at, and how keys change that. Pure. */

export interface Subject {
  readonly kind: 'service' | 'node' | 'task';
  readonly id: string;
}

export interface View {
  readonly list: 'services' | 'nodes';
  /** Absent: the list itself is shown. */
  readonly subject?: Subject;
  /** Where Escape leads. */
  readonly parent?: View;
  /** The id of the selected row, so that the selection stays with its row when rows move. */
  readonly selected: string;
  readonly filter: string;
  readonly sort: 'name' | 'cpus' | 'memoryBytes';
  readonly mode: 'browse' | 'filter' | 'help';
}

export const firstView: View = { list: 'services', selected: '', filter: '', sort: 'name', mode: 'browse' };

export const esc = '\u001b';
const keyNames: Readonly<Record<string, string>> = {
  '\r': 'enter',
  '\n': 'enter',
  '\u0003': 'ctrl-c',
  '\u007f': 'backspace',
  '\b': 'backspace',
  [esc]: 'escape',
};
/** The names of keys, by what follows `ESC [` or `ESC O`. */
const sequenceNames: Readonly<Record<string, string>> = {
  A: 'up',
  B: 'down',
  C: 'enter',
  D: 'escape',
  H: 'home',
  F: 'end',
  '1~': 'home',
  '4~': 'end',
  '5~': 'page-up',
  '6~': 'page-down',
};
const keyPattern = new RegExp(`${esc}[[O]([0-9;]*[@-~])|.`, 'gsu');

/** Splits input into characters and names of keys. */
export function keysOf(input: string): string[] {
  return [...input.matchAll(keyPattern)].flatMap(([text, sequence]) =>
    sequence === undefined ? (keyNames[text] ?? text) : (sequenceNames[sequence] ?? []),
  );
}

const moves: Readonly<Record<string, number>> = {
  j: 1,
  down: 1,
  k: -1,
  up: -1,
  'page-down': 10,
  'page-up': -10,
  g: -Infinity,
  home: -Infinity,
  G: Infinity,
  end: Infinity,
};
const nextSort = { name: 'cpus', cpus: 'memoryBytes', memoryBytes: 'name' } as const;

/** Finds the index of the selected row. If that row has gone, the first row is selected. */
export function selectedIndex({ selected }: View, rows: readonly Subject[]): number {
  return Math.max(
    0,
    rows.findIndex(({ id }) => id === selected),
  );
}

/** Returns the view after a key. `rows` are the rows of `view`, in the order shown. */
export function press(view: View, key: string, rows: readonly Subject[]): View {
  if (view.mode === 'help') return { ...view, mode: 'browse' };
  if (view.mode === 'filter') return editFilter(view, key);
  const at = selectedIndex(view, rows);
  const row = rows[Math.max(0, Math.min(rows.length - 1, at + (moves[key] ?? 0)))];
  const moved = { ...view, selected: row?.id ?? '' };
  switch (key) {
    case 'enter':
      if (row === undefined || view.subject?.kind === 'task') return view;
      return { ...view, subject: { kind: row.kind, id: row.id }, parent: moved, filter: '' };
    case 'escape':
      return view.filter === '' ? (view.parent ?? view) : { ...moved, filter: '' };
    case 'n':
      return { ...firstView, sort: view.sort, list: view.list === 'nodes' ? 'services' : 'nodes' };
    case 's':
      return { ...view, sort: nextSort[view.sort], selected: '' };
    case '/':
      return { ...view, mode: 'filter' };
    case '?':
      return { ...view, mode: 'help' };
    default:
      return moved;
  }
}

function editFilter(view: View, key: string): View {
  if (key === 'enter' || key === 'down') return { ...view, mode: 'browse' };
  if (key === 'escape') return { ...view, mode: 'browse', filter: '' };
  if (key === 'backspace') return { ...view, filter: view.filter.replace(/.$/u, '') };
  return /^\P{Cc}$/u.test(key) ? { ...view, filter: view.filter + key } : view;
}
