// The live tables of a job: the sinks of a SQL script, or the states of a dataflow.

import type { VNode } from "preact";
import { useCallback, useMemo, useState } from "preact/hooks";
import { withQuery } from "../api";
import { Badge, Empty, Loaded } from "../components/page";
import { Messages, Rows } from "../components/results";
import { count } from "../format";
import { backOff, type Pace, usePolled } from "../resource";
import { setParameters, useRoute } from "../route";
import { quoted, type Row, type Run, rowsOf, runToEnd } from "../sql";

/** The rows that are loaded at first, and on request. A run has at most 10,000, of which one shows that there are more. */
const [ROWS, MORE_ROWS] = [1000, 9999];
/** The pause after a small result. Each row adds to it. */
const REFRESH_MS = 1000;
const ROW_MS = 4;
/** Only an upgrade changes which tables a running job has. */
const NAMES_REFRESH_MS = 15_000;
/** A job that is starting has no tables or rows yet, so the first queries follow each other quickly. */
const EAGER_QUERIES = 10;
const EAGER_MS = 100;
/** A query without a worker takes seconds to fail, and costs nothing. */
const RETRY_MS_MAX = 10_000;

/** `refreshMs` gives the pause after a result, or nothing if it is empty. */
function paced<T>(refreshMs: (data: T) => number | undefined): Pace<T> {
  let queries = 0;
  return (elapsedMs, data) => {
    queries++;
    if (data === undefined) return Math.min(backOff(2 * REFRESH_MS, elapsedMs), RETRY_MS_MAX);
    const wanted = refreshMs(data);
    if (wanted === undefined && queries <= EAGER_QUERIES) return EAGER_MS;
    // The first query of a table reads its whole topic, so its time says little about the next.
    return backOff(wanted ?? 2 * REFRESH_MS, queries === 1 ? 0 : elapsedMs);
  };
}

const rowCount = (run?: Run): number => run?.results[0]?.rows.length ?? 0;

interface Props {
  job: string;
  /** Whether the job keeps its tables up to date. */
  isUpdating: boolean;
}

function Contents({ job, isUpdating, name, names }: Props & { name: string; names: string[] }): VNode {
  const order = useState<string | null>(null);
  const [limit, setLimit] = useState(ROWS);
  const [sort] = order;
  const sorting = sort && ` ORDER BY ${Math.abs(Number(sort)) + 1}${sort.startsWith("-") ? " DESC" : ""} NULLS LAST`;
  const whole = `SELECT * FROM ${quoted(job)}.${quoted(name)}${sorting ?? ""}`;
  const sql = `${whole} LIMIT ${limit + 1}`;
  const table = usePolled(
    useCallback((signal: AbortSignal) => runToEnd(sql, signal), [sql]),
    useMemo(() => paced<Run>((run) => (rowCount(run) ? REFRESH_MS + ROW_MS * rowCount(run) : undefined)), [sql]),
  );
  const run = table.data;
  // While more rows are on their way, these are still a part.
  const loaded = run?.sql.endsWith(` ${ROWS + 1}`) ? ROWS : MORE_ROWS;
  const isPart = rowCount(run) > loaded || run?.state === "truncated";
  const result = useMemo(
    () => run?.results[0] && { ...run.results[0], rows: run.results[0].rows.slice(0, loaded) },
    [run],
  );
  return (
    <>
      <div class="toolbar">
        <select
          aria-label="Table"
          value={name}
          onChange={(event) => setParameters({ table: event.currentTarget.value })}
        >
          {names.map((of) => (
            <option key={of}>{of}</option>
          ))}
        </select>
        {run &&
          (table.error || !isUpdating ? (
            <Badge tone="warn">Out of date</Badge>
          ) : (
            <Badge tone={run.messages.length > 0 ? "warn" : "good"}>
              {run.messages.length > 0 ? "Live, with a notice" : "Live"}
            </Badge>
          ))}
        {isPart && <span class="muted">The table has more rows. Sorting and Export cover all of them.</span>}
        {isPart && limit === ROWS && (
          <button type="button" onClick={() => setLimit(MORE_ROWS)}>
            Load up to {count(MORE_ROWS)}
          </button>
        )}
        <a class="end" href={withQuery("#/sql", { sql: whole })}>
          Open in the editor
        </a>
      </div>
      <Loaded from={table}>
        {(data) => (
          <>
            <Messages run={data} />
            <div class="listed" aria-busy={table.isStale}>
              {result && <Rows result={result} isPart={isPart} whole={whole} order={order} />}
            </div>
          </>
        )}
      </Loaded>
    </>
  );
}

export function Tables({ job, isUpdating }: Props): VNode {
  const chosen = useRoute().query.get("table");
  // The information schema has most tables of jobs in `public`, and this statement has each under its job.
  const load = async (signal: AbortSignal): Promise<Row[]> =>
    (await rowsOf("SHOW TABLES", signal)).filter(([schema]) => schema === job);
  const listing = usePolled(
    useCallback(load, [job]),
    useMemo(() => paced<Row[]>((rows) => (rows.length > 0 ? NAMES_REFRESH_MS : undefined)), [job]),
  );
  const names = (listing.isStale ? undefined : listing.data)?.map(([, name]) => name ?? "");
  const name = chosen ?? names?.[0];
  if (name !== undefined && names?.length)
    return <Contents key={name} job={job} isUpdating={isUpdating} name={name} names={names} />;
  return (
    <Loaded from={{ ...listing, data: names }}>
      {() => (
        <Empty title="No tables yet">
          Kafka sinks and the states of dataflows appear here when the job has started, if you may read their topics and
          the job's changelog.
        </Empty>
      )}
    </Loaded>
  );
}
