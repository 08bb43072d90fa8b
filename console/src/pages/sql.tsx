// The SQL page: runs queries, and deploys jobs.

import type { VNode } from "preact";
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { inConsoleTerms } from "../advice";
import type { HttpError, Position } from "../api";
import { type CatalogTable, loadCatalog, TOPICS } from "../catalog";
import { Dialog, ONCE } from "../components/action";
import { Catalog } from "../components/catalog";
import { Deploy } from "../components/deploy";
import { History, remember } from "../components/history";
import { Alert, Header } from "../components/page";
import { PoolChoice } from "../components/pool";
import { Results, RunState } from "../components/results";
import type { Editor } from "../editor";
import { EXAMPLES, namesFor, tableWithRows } from "../examples";
import { duration } from "../format";
import { setParameters, useRoute } from "../route";
import { mayHaveChanged, useSql } from "../sql";
import "./sql.css";

/** Outlasts a visit to another page. It is not in the URL, because it may hold passwords. */
let draft: { text: string; job?: string } = { text: "" };

/** Shows the script of a job in the editor. */
export function openInEditor(text: string, job: string): void {
  draft = { text, job };
  location.assign("#/sql");
}

/** The table that `CREATE TABLE … AS` makes, which is a good name for its job. */
function createdTable(sql: string): string | undefined {
  return /\bCREATE\s+(?:OR\s+REPLACE\s+)?(?:TABLE|MATERIALIZED\s+VIEW)\s+[`"]?([\w.-]+)[`"]?\s+AS\b/i.exec(sql)?.[1];
}

/** The line of a position and the rest of it from the column on. Columns count code points. */
function split(sql: string, [line, column]: Position): { offset: number; before: string; after: string } {
  const lines = sql.split("\n");
  const characters = Array.from(lines[line - 1] ?? "");
  const before = characters.slice(0, column - 1).join("");
  const offset = lines.slice(0, line - 1).reduce((sum, earlier) => sum + earlier.length + 1, before.length);
  return { offset, before, after: characters.slice(column - 1).join("") };
}

function Problem({ error, sql, go }: { error: HttpError; sql: string; go: (offset: number) => void }): VNode {
  const place = error.position && split(sql, error.position);
  const [, word, rest] = /^(\w+|.?)(.*)$/su.exec(place?.after ?? "") ?? [];
  return (
    <div class="alert problem" role="alert">
      <p>{inConsoleTerms(error.message)}</p>
      {place && (
        <div class="toolbar">
          <button type="button" onClick={() => go(place.offset)}>
            Line {error.position?.[0]}, column {error.position?.[1]}
          </button>
          <pre>
            {place.before.slice(-60).trimStart()}
            <mark>{word || " "}</mark>
            {rest?.slice(0, 60)}
          </pre>
        </div>
      )}
    </div>
  );
}

function useCatalog(): { tables?: CatalogTable[] | Error; reload: () => void } {
  const [tables, setTables] = useState<CatalogTable[] | Error>();
  const reload = useCallback(() => {
    setTables(undefined);
    loadCatalog().then(setTables, setTables);
  }, []);
  useEffect(reload, [reload]);
  return { tables, reload };
}

export function SqlPage(): VNode {
  const linked = useRoute().query.get("sql");
  const [sql, setSql] = useState(draft.text);
  /** The text that errors refer to, and the error if it was deployed instead of run. */
  const [sent, setSent] = useState<{ sql: string; round: number; refusal?: HttpError }>({ sql: "", round: 0 });
  const [editor, setEditor] = useState<Editor>();
  const [failure, setFailure] = useState<Error>();
  const [opened, setOpened] = useState<CatalogTable>();
  const { run, latest, start, cancel } = useSql();
  const [isAsking, setAsking] = useState(false);
  const runButton = useRef<HTMLButtonElement>(null);
  const catalog = useCatalog();
  const host = useRef<HTMLDivElement>(null);
  const tables = useRef<CatalogTable[]>([]);
  tables.current = Array.isArray(catalog.tables) ? catalog.tables : [];

  const hasChanged = run?.state !== "running" && run?.messages.some(({ isChange }) => isChange);
  useEffect(() => {
    if (hasChanged) catalog.reload();
  }, [hasChanged, catalog.reload]);

  const send = useCallback(() => {
    setSent(({ round }) => ({ sql: draft.text, round: round + 1 }));
    remember(draft.text);
    start(draft.text);
  }, [start]);
  const execute = useCallback(() => {
    const last = latest.current;
    const isSame = last?.sql.trim() === draft.text.trim();
    // Another text takes the place of a query that shows rows, but not of a statement that may be changing something.
    if (!draft.text.trim() || (last?.state === "running" && (isSame || last.results.length === 0))) return;
    if (last && isSame && mayHaveChanged(last)) setAsking(true);
    else send();
  }, [send]);
  useEffect(() => {
    const changed = (text: string): void => {
      draft = { text, job: text ? draft.job : undefined };
      setSql(text);
    };
    const created = import("../editor").then(({ createEditor }) =>
      host.current
        ? createEditor(host.current, { text: draft.text, tables: () => tables.current, changed, run: execute })
        : undefined,
    );
    created.then(setEditor, () => setFailure(new Error("The editor cannot be loaded. Reload the page.")));
    return () =>
      void created.then(
        (made) => made?.destroy(),
        () => {},
      );
  }, [execute]);
  useEffect(() => {
    if (!editor || linked === null) return;
    draft.job = undefined;
    editor.setText(linked);
    setParameters({ sql: null });
  }, [editor, linked]);

  const replaceText = (text: string): void => {
    draft.job = undefined;
    editor?.setText(text);
  };
  const showExample = async (write: (typeof EXAMPLES)[string]): Promise<void> => {
    const table = opened ?? (await tableWithRows(tables.current));
    const names = await namesFor(table, (await import("../editor")).identifier);
    replaceText(write(names));
  };
  const refused = (refusal: HttpError): void => {
    cancel();
    setSent({ ...sent, sql, refusal });
  };
  const error = sent.refusal ?? run?.error;
  const shown = sent.refusal ? undefined : run;
  return (
    <>
      <Header title="SQL">
        <PoolChoice />
      </Header>
      <div class="toolbar examples">
        <span class="muted">Examples</span>
        {Object.entries(EXAMPLES).map(([title, write]) => (
          <button key={title} type="button" disabled={!editor || !catalog.tables} onClick={() => showExample(write)}>
            {title}
          </button>
        ))}
      </div>
      <div class="workbench">
        <section>
          <Alert error={failure} />
          <div ref={host} class="card sql-editor" />
          <div class="toolbar">
            <button
              ref={runButton}
              type="button"
              class="primary"
              disabled={!sql.trim()}
              aria-busy={run?.state === "running"}
              onClick={execute}
              title="Ctrl+Enter"
              {...ONCE}
            >
              Run
            </button>
            {isAsking && (
              <Dialog
                title="Run these statements again?"
                verb="Run again"
                danger
                run={async () => send()}
                opener={runButton.current}
                closed={() => setAsking(false)}
              >
                <p>
                  {hasChanged
                    ? "The last run has made its changes already"
                    : "The last run was interrupted, and may have made changes"}
                  . Another run makes them again.
                </p>
              </Dialog>
            )}
            <button type="button" disabled={run?.state !== "running"} onClick={cancel}>
              Cancel query
            </button>
            <Deploy sql={sql} job={draft.job ?? createdTable(sql)} refused={refused} />
            <History open={replaceText} />
            {shown && <RunState run={shown} />}
            {shown?.elapsedMs !== undefined && <span class="muted">after {duration(shown.elapsedMs)}</span>}
            <span class="end muted">Ctrl+Enter runs, Ctrl+Space completes.</span>
          </div>
          {error && <Problem error={error} sql={sent.sql} go={(offset) => editor?.moveTo(offset)} />}
          {shown && <Results key={sent.round} run={shown} />}
        </section>
        <Catalog
          {...catalog}
          insert={(...parts) => editor?.insertName(...parts)}
          opened={(table) => table.schema === TOPICS && setOpened(table)}
        />
      </div>
    </>
  );
}
