/** The one table of all screens. It sorts by any column, and its filter reads all of them. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { severity } from '../../../presentation/health.ts';
import { collator } from '../../../presentation/select.ts';
import type { Cell } from '../../protocol.ts';
import { linkTo } from '../format.ts';
import { useFilter } from '../hooks.ts';
import { Ago, Badge, Empty, Filter, Header, Link, matches } from './basics.tsx';

const pageRows = 100;

type Shown = Cell & { readonly view?: ComponentChildren };

interface Props<T> {
  label: string;
  rows: readonly T[];
  /** The function that makes each column's cells, by the column's heading. */
  columns: Readonly<Record<string, (row: T) => Shown | string>>;
  action?: ((row: T) => ComponentChildren) | undefined;
  filter?: string;
  empty?: ComponentChildren;
}

/** Returns the cell with an object's name, which links to the object's screen. */
export function nameCell(kind: Parameters<typeof linkTo>[0], { id, name }: { id: string; name: string }): Shown {
  return {
    text: name,
    view: (
      <a class="name" href={linkTo(kind, id)}>
        {name}
      </a>
    ),
  };
}

/** Draws a screen that consists of one table. The children stand above the table. */
export function List<T extends { readonly id: string }>({
  actions,
  children,
  ...table
}: Props<T> & { actions?: ComponentChildren; children?: ComponentChildren }) {
  const [filter, onChange] = useFilter(table.filter);
  return (
    <>
      <Header title={table.label}>
        <Filter label={`Filter ${table.label.toLowerCase()}`} value={filter} onChange={onChange} />
        {actions}
      </Header>
      {children}
      <Table {...table} filter={filter} />
    </>
  );
}

export function Table<T extends { readonly id: string }>({
  label,
  rows,
  columns,
  action,
  filter = '',
  empty,
}: Props<T>) {
  const [shown, setShown] = useState(pageRows);
  const [sort, setSort] = useState({ by: -1, sign: 1 });
  const headings = Object.keys(columns);
  const cellsOf = (row: T) =>
    Object.values(columns)
      .map((read) => read(row))
      .map((cell): Shown => (typeof cell === 'string' ? { text: cell } : cell));
  const found = rows
    .map((row) => ({ row, cells: cellsOf(row) }))
    .filter(({ cells }) => matches(filter, ...cells.map(({ text }) => text)))
    .sort((a, b) => sort.sign * compare(a.cells[sort.by], b.cells[sort.by]));
  if (rows.length === 0) return <Empty>{empty ?? `No ${label.toLowerCase()}.`}</Empty>;
  if (found.length === 0) return <Empty>No row matches the filter.</Empty>;
  // The first click puts the largest, newest or worst on top.
  const firstSign = (by: number) => (found.some(({ cells }) => orderOf(cells[by]) !== undefined) ? -1 : 1);
  return (
    <div class="table">
      <table aria-label={label}>
        <thead>
          <tr>
            {headings.map((name, by) => (
              <th
                key={name}
                scope="col"
                aria-sort={by !== sort.by ? 'none' : sort.sign > 0 ? 'ascending' : 'descending'}
              >
                <button
                  type="button"
                  onClick={() => setSort({ by, sign: by === sort.by ? -sort.sign : firstSign(by) })}
                >
                  {name}
                </button>
              </th>
            ))}
            {action && <td />}
          </tr>
        </thead>
        <tbody>
          {found.slice(0, shown).map(({ row, cells }) => (
            <tr key={row.id}>
              {cells.map((cell, at) => (
                <td key={headings[at]} data-heading={headings[at]}>
                  {viewOf(cell)}
                </td>
              ))}
              {action && <td class="action">{action(row)}</td>}
            </tr>
          ))}
        </tbody>
      </table>
      {found.length > shown && (
        <button type="button" onClick={() => setShown(shown + pageRows)}>
          Show more ({found.length - shown} left)
        </button>
      )}
    </div>
  );
}

function viewOf({ view, text, at, level, services }: Shown): ComponentChildren {
  if (view !== undefined) return view;
  if (at !== undefined) return <Ago at={at} />;
  if (text === '') return null;
  if (level !== undefined) return <Badge status={{ level, text }} />;
  const links = services?.map((to, place) => [place > 0 && ', ', <Link key={to.id} kind="service" to={to} />]);
  return <span class={text.length > 30 ? 'wrap' : ''}>{links ?? text}</span>;
}

function orderOf(cell: Cell | undefined): number | undefined {
  return cell?.order ?? cell?.at ?? (cell?.level && severity[cell.level]);
}

function compare(a: Cell | undefined, b: Cell | undefined): number {
  return (orderOf(a) ?? -1) - (orderOf(b) ?? -1) || collator.compare(a?.text ?? '', b?.text ?? '');
}
