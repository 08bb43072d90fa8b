// The results of SQL, as they arrive.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { count, counted } from "../format";
import { exportResult, RESULT_FORMATS, sortedRows } from "../results";
import type { Result, Run } from "../sql";
import { Action, Choice } from "./action";
import { Badge } from "./page";
import { type Column, Table } from "./table";

const PAGE_ROWS = 50;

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
    </span>
  );
}

function Export({ result }: { result: Result }): VNode {
  return (
    <Action
      label="Export"
      title={`Export ${counted(result.rows.length, "row")}`}
      verb="Download"
      run={async ({ format }) => exportResult(result, format as keyof typeof RESULT_FORMATS)}
    >
      <Choice label="Format" name="format" options={Object.keys(RESULT_FORMATS)} />
      <p class="muted">
        XLSX keeps text as text in a spreadsheet. CSV changes values: it inserts apostrophes, also inside a value,
        wherever a spreadsheet could run a formula or change a number. JSON has every value as it is.
      </p>
    </Action>
  );
}

/** A result that is still growing shows its last rows, until a page is chosen. */
function Rows({ result, showsLast }: { result: Result; showsLast: boolean }): VNode {
  const [chosen, choose] = useState<number>();
  const [sort, setSort] = useState<string | null>(null);
  const total = result.rows.length;
  // Rows are appended to the same array while they arrive.
  const rows = useMemo(() => sortedRows(result, sort), [result, total, sort]);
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
      (row) => row[column] ?? <span class="muted">NULL</span>,
      isNumber ? "number" : undefined,
      String(column),
    ],
  );
  return (
    <div class="result">
      <div class="toolbar">
        <span class="muted">
          {total > PAGE_ROWS && `${count(first + 1)}–${count(first + shown.length)} of `}
          {count(total)} {total === 1 ? "row" : "rows"}
        </span>
        <span class="end">
          <Export result={{ ...result, rows }} />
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

export function Results({ run }: { run: Run }): VNode {
  const showsLast = run.state === "running" || run.state === "canceled";
  return (
    <>
      {run.messages.length > 0 && (
        <pre class="card padded messages" role="log">
          {run.messages.map(({ text }) => text).join("\n")}
        </pre>
      )}
      {run.results.map((result, index) => (
        <Rows key={index} result={result} showsLast={showsLast && result === run.results.at(-1)} />
      ))}
    </>
  );
}
