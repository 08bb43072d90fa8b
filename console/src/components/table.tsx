// Tables, and lists that the broker searches, sorts and pages.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { type Listing, type Parameters, path, withQuery } from "../api";
import { count } from "../format";
import { type Resource, useResource } from "../resource";
import { setParameters, useRoute } from "../route";
import { Empty, Loaded } from "./page";
import { Hidden, type Kind, useSight } from "./sight";

export const PAGE_ITEMS = 50;

/** A heading, the content of a cell, the class of both, and the field that the column sorts by. */
export type Column<T> = [string, (row: T) => ComponentChildren, string?, (keyof T & string)?];

/** A field, with `-` before it for descending order. */
type Sort = string | null;

export type Order = [Sort, (sort: Sort) => void];

/** Sorts as the broker does: unknown values come last, and equal rows keep their order. */
export function sorted<T>(rows: T[], sort: Sort): T[] {
  if (!sort) return rows;
  const [field, sign] = sort.startsWith("-") ? [sort.slice(1), -1] : [sort, 1];
  return rows.toSorted((left, right) => {
    const [a, b] = [left[field as keyof T] ?? null, right[field as keyof T] ?? null];
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    return sign * (Number(a > b) - Number(a < b));
  });
}

function Heading<T>({
  column,
  sort,
  setSort,
}: {
  column: Column<T>;
  sort: Sort;
  setSort: (sort: Sort) => void;
}): VNode {
  const [heading, , style, field] = column;
  if (!field) return <th class={style}>{heading}</th>;
  // Numbers start with the largest. A third click restores the original order.
  const [first, second] = style?.includes("number") ? [`-${field}`, field] : [field, `-${field}`];
  return (
    <th class={style} aria-sort={sort === field ? "ascending" : sort === `-${field}` ? "descending" : undefined}>
      <button type="button" onClick={() => setSort(sort === first ? second : sort === second ? null : first)}>
        {heading}
      </button>
    </th>
  );
}

interface TableProps<T> {
  rows: T[];
  columns: Column<T>[];
  id: (row: T) => string | number;
  /** The order that the rows are in, and how to change it. Without this, the table sorts them. */
  order?: Order;
}

export function Table<T>({ rows, columns, id, order }: TableProps<T>): VNode {
  const own = useState<Sort>(null);
  const [sort, setSort] = order ?? own;
  return (
    <div class="card scroll">
      <table>
        <thead>
          <tr>
            {columns.map((column, index) => (
              <Heading key={index} column={column} sort={sort} setSort={setSort} />
            ))}
          </tr>
        </thead>
        <tbody>
          {(order ? rows : sorted(rows, sort)).map((row) => (
            <tr key={id(row)}>
              {columns.map(([, cell, style], index) => (
                <td key={index} class={style}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

export function TopicLinks({ names }: { names: string[] }): VNode {
  const [shown, show] = useState(5);
  return (
    <span class="links">
      {names.slice(0, shown).map((name) => (
        <a key={name} href={path`#/topics/${name}`}>
          {name}
        </a>
      ))}
      {names.length > shown && (
        <button type="button" onClick={() => show(Number.POSITIVE_INFINITY)}>
          and {count(names.length - shown)} more
        </button>
      )}
    </span>
  );
}

/** The page of a list that the URL asks for. */
export function useListing<T>(route: string, more: Parameters = {}): Resource<Listing<T>> {
  const { query } = useRoute();
  const [search, sort, offset] = ["search", "sort", "offset"].map((name) => query.get(name));
  return useResource(withQuery(route, { search, sort, offset, limit: PAGE_ITEMS, ...more }));
}

/** The box for the URL's `search`. */
export function Search({ noun }: { noun: string }): VNode {
  return (
    <input
      type="search"
      aria-label={`Search ${noun}`}
      placeholder={`Search ${noun}`}
      value={useRoute().query.get("search") ?? ""}
      onInput={(event) => setParameters({ search: event.currentTarget.value, offset: null })}
    />
  );
}

interface ListProps<T> {
  from: Resource<Listing<T>>;
  /** What is listed, in the plural. */
  noun: string;
  columns: Column<T>[];
  id: (row: T) => string;
  /** What to do if there is nothing. */
  hint: ComponentChildren;
  /** What to say then, in place of "No … yet". */
  none?: string;
  /** The kind of its items, if ACLs can hide some. */
  kind?: Kind;
  /** More filters. */
  children?: ComponentChildren;
}

export function List<T>({ from, noun, columns, id, hint, none, kind, children }: ListProps<T>): VNode {
  const sight = useSight();
  const isWhole = !kind || sight.data?.[kind];
  const { query } = useRoute();
  const search = query.get("search") ?? "";
  const offset = Number(query.get("offset"));
  const total = from.data?.total ?? 0;
  // What an empty list means depends on the user's rights.
  const isPending = total === 0 && isWhole === undefined && !sight.error && !from.error;
  return (
    <>
      <div class="toolbar">
        <Search noun={noun} />
        {children}
        {total > 0 && (
          <span class="end muted">
            {count(Math.min(offset + 1, total))}–{count(Math.min(offset + PAGE_ITEMS, total))} of {count(total)}
          </span>
        )}
        {(total > PAGE_ITEMS || offset > 0) && (
          <>
            <button
              type="button"
              disabled={offset === 0}
              onClick={() => setParameters({ offset: Math.max(0, offset - PAGE_ITEMS) })}
            >
              Previous
            </button>
            <button
              type="button"
              disabled={offset + PAGE_ITEMS >= total}
              onClick={() => setParameters({ offset: offset + PAGE_ITEMS })}
            >
              Next
            </button>
          </>
        )}
      </div>
      <Loaded from={isPending ? {} : from}>
        {({ items }) =>
          total > 0 ? (
            <div class="listed" aria-busy={from.isStale}>
              <Table
                rows={items}
                columns={columns}
                id={id}
                order={[query.get("sort"), (sort) => setParameters({ sort, offset: null })]}
              />
            </div>
          ) : (
            <Empty
              title={
                search ? `No matching ${noun}` : isWhole ? (none ?? `No ${noun} yet`) : `No ${noun} that you may see`
              }
            >
              {search ? "Try a shorter search." : isWhole && hint}
            </Empty>
          )
        }
      </Loaded>
      {kind && isWhole === false && <Hidden kind={kind} noun={noun} />}
    </>
  );
}
