// The results of SQL, as they arrive.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { exportFile, type FormatName } from "../export";
import { count, counted } from "../format";
import { layoutOf, sortedRows } from "../results";
import { mayHaveChanged, type Result, type Row, type Run, streamRows } from "../sql";
import { Export, type Progress } from "./export";
import { Badge } from "./page";
import { type Column, type Order, Table } from "./table";

const PAGE_ROWS = 50;
/** A longer value is shown on request. */
const CELL_CHARACTERS = 1000;

/** The values of a row by the index of their column, and its `position` in the result. */
type Shown = Record<string, string | number | null>;

const STATES: Record<Run["state"], [string, ("good" | "warn" | "bad")?]> = {
  running: ["Running", "good"],
  finished: ["Finished"],
  truncated: ["Stopped at the limit of 10,000 rows or 8 MiB", "warn"],
  canceled: ["Canceled"],
  failed: ["Failed", "bad"],
};

export function RunState({ run }: { run: Run }): VNode {
  const [label, tone] = STATES[run.state];
  return (
    <span role="status">
      <Badge tone={tone}>{label}</Badge>
      {run.state === "canceled" && run.results.length === 0 && (
        <span class="warn"> A change may have been made all the same.</span>
      )}
    </span>
  );
}

interface RowsProps {
  result: Result;
  /** Whether the result may have rows beyond these. */
  isPart: boolean;
  /** A query that gives all of them, and changes nothing. */
  whole?: string;
  /** The order that the rows are in, if a query sorts them. */
  order?: Order;
  /** Whether it is still growing, and so shows its last rows until a page is chosen. */
  showsLast?: boolean;
}

function ExportRows({ result, isPart, whole }: RowsProps): VNode {
  const again = isPart ? whole : undefined;
  const run = async (format: FormatName, _: unknown, signal: AbortSignal, show: (progress: Progress) => void) => {
    const exported = await exportFile("result", format, layoutOf(result), signal, async ({ add, flush }) => {
      const take = async (rows: Row[]): Promise<void> => {
        for (const row of rows) add(row);
        show({ text: `${counted(await flush(), "row")} so far` });
      };
      await (again ? streamRows(again, signal, take) : take(result.rows));
    });
    return `Exported ${counted(exported, "row")}.`;
  };
  const rows = counted(result.rows.length, "row");
  return (
    <Export
      title={again ? "Export all rows" : isPart ? `Export only the first ${rows}` : `Export ${rows}`}
      formats={["XLSX", "CSV", "JSON"]}
      run={run}
    >
      {isPart && !again && (
        <p class="warn">The result may have more rows. To export all, run a query that ends, by itself.</p>
      )}
      <p class="muted">{again && "The query runs again, for all its rows. "}JSON has every value as it is.</p>
    </Export>
  );
}

function Cell({ text }: { text: string }): VNode {
  const [isWhole, setWhole] = useState(false);
  if (isWhole || text.length <= CELL_CHARACTERS) return <>{text}</>;
  return (
    <>
      {text.slice(0, CELL_CHARACTERS)}…{" "}
      <button type="button" onClick={() => setWhole(true)}>
        Show all {count(text.length)} characters
      </button>
    </>
  );
}

export function Rows({ result, isPart, whole, order, showsLast }: RowsProps): VNode {
  const [chosen, choose] = useState<number>();
  const [ownSort, setOwnSort] = useState<string | null>(null);
  const [sort, setSort] = order ?? [ownSort, setOwnSort];
  const total = result.rows.length;
  // The largest row of a part is not that of the result.
  const isSortable = Boolean(order) || !isPart || Boolean(showsLast);
  // Rows are appended to the same array while they arrive.
  const rows = useMemo(() => sortedRows(result, isSortable ? ownSort : null), [result, total, ownSort, isSortable]);
  const sortBy = (next: string | null): void => {
    setSort(next);
    choose(next === null ? undefined : 0);
  };
  const last = Math.max(0, total - PAGE_ROWS);
  const wanted = chosen ?? (showsLast ? last : 0);
  // A live table can shrink to less than the chosen page, or to a single page, which has no buttons.
  const first = wanted < total && total > PAGE_ROWS ? wanted : last;
  const shown = rows
    .slice(first, first + PAGE_ROWS)
    .map((row, index): Shown => ({ ...Object.fromEntries(row.entries()), position: first + index }));
  const columns = result.columns.map(
    ([name, isNumber], column): Column<Shown> => [
      name,
      (row) => (row[column] === null ? <span class="muted">NULL</span> : <Cell text={String(row[column])} />),
      isNumber ? "number" : undefined,
      isSortable ? String(column) : undefined,
    ],
  );
  return (
    <div class="result">
      <div class="toolbar">
        <span class="muted">
          {total > PAGE_ROWS && `${count(first + 1)}–${count(first + shown.length)} of `}
          {isPart && !showsLast && "the first "}
          {counted(total, "row")}
          {!isSortable && ". To sort all rows, add ORDER BY."}
        </span>
        <span class="end">
          <ExportRows result={{ ...result, rows }} isPart={isPart} whole={whole} />
        </span>
        {total > PAGE_ROWS && (
          <>
            <button type="button" disabled={!first} onClick={() => choose(Math.max(0, first - PAGE_ROWS))}>
              Previous
            </button>
            <button type="button" disabled={first + PAGE_ROWS >= total} onClick={() => choose(first + PAGE_ROWS)}>
              Next
            </button>
          </>
        )}
      </div>
      <Table rows={shown} columns={columns} id={(row) => String(row.position)} order={[sort, sortBy]} />
    </div>
  );
}

export function Messages({ run }: { run: Run }): VNode | null {
  if (run.messages.length === 0) return null;
  return (
    <pre class="card padded messages" role="log">
      {run.messages.map(({ text }) => text).join("\n")}
    </pre>
  );
}

export function Results({ run }: { run: Run }): VNode {
  const isGrowing = run.state === "running" || run.state === "canceled";
  const whole = run.state === "truncated" && run.results.length === 1 && !mayHaveChanged(run) ? run.sql : undefined;
  const isLastPart = run.state !== "finished";
  return (
    <>
      <Messages run={run} />
      {run.results.map((result, index) => {
        const isLast = result === run.results.at(-1);
        return (
          <Rows
            key={index}
            result={result}
            isPart={isLast && isLastPart}
            whole={whole}
            showsLast={isLast && isGrowing}
          />
        );
      })}
    </>
  );
}
