// The SQL box: runs queries, and deploys jobs.

import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { type HttpError, type Position, path } from "../api";
import { Action, Field, type Values } from "../components/action";
import { Results, RunState } from "../components/results";
import { useRoute } from "../route";
import { deploy, useSql } from "../sql";

/** Outlasts a visit to another page. It is not in the URL, because it may hold passwords. */
let draft = "";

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
      <p>{error.message}</p>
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

export function SqlBox(): VNode {
  const linked = useRoute().query.get("sql");
  const [sql, setSql] = useState(linked ?? draft);
  /** The text that errors refer to, and the error if it was deployed instead of run. */
  const [sent, setSent] = useState<{ sql: string; round: number; refusal?: HttpError }>({ sql: "", round: 0 });
  const { run, start, cancel } = useSql();
  const editor = useRef<HTMLTextAreaElement>(null);
  const execute = (): void => {
    setSent({ sql, round: sent.round + 1 });
    start(sql);
  };
  const submit = async ({ name = "", replace }: Values): Promise<void> => {
    try {
      await deploy(name, sql, Boolean(replace));
      location.assign(path`#/jobs/${name}`);
    } catch (error) {
      if (!(error as HttpError).position) throw error;
      cancel();
      setSent({ ...sent, sql, refusal: error as HttpError });
    }
  };
  const go = (offset: number): void => {
    editor.current?.focus();
    editor.current?.setSelectionRange(offset, offset);
  };
  const error = sent.refusal ?? run?.error;
  const shown = sent.refusal ? undefined : run;
  return (
    <>
      <h2>SQL</h2>
      <textarea
        ref={editor}
        class="editor"
        aria-label="SQL"
        spellcheck={false}
        placeholder={"SHOW TABLES;\nSELECT * FROM orders LIMIT 10;"}
        value={sql}
        onInput={(event) => {
          draft = event.currentTarget.value;
          setSql(draft);
        }}
        onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && execute()}
      />
      <div class="toolbar">
        <button type="button" class="primary" disabled={!sql.trim()} onClick={execute} title="Ctrl+Enter">
          Run
        </button>
        <button type="button" disabled={run?.state !== "running"} onClick={cancel}>
          Cancel query
        </button>
        <Action label="Deploy as job" title="Deploy as a job" verb="Deploy" run={submit}>
          <p>A worker keeps the script running, with the worker's own rights.</p>
          <Field label="Job name" name="name" required />
          <label class="check">
            <input type="checkbox" name="replace" /> Replace a job of this name, and keep its state
          </label>
        </Action>
        {shown && <RunState run={shown} />}
        <span class="end muted">Queries read only the topics that you may read.</span>
      </div>
      {error && <Problem error={error} sql={sent.sql} go={go} />}
      {shown && <Results key={sent.round} run={shown} />}
    </>
  );
}
