// The statements that this tab has run. They are kept in memory only, because they may hold passwords.

import type { VNode } from "preact";
import { Action } from "./action";

const KEPT = 30;

/** The latest first. */
let history: string[] = [];

export function remember(sql: string): void {
  history = [sql, ...history.filter((earlier) => earlier !== sql)].slice(0, KEPT);
}

export function History({ open }: { open: (sql: string) => void }): VNode | null {
  if (history.length === 0) return null;
  return (
    <Action
      label="History"
      title="Earlier queries"
      verb="Open"
      onlyReads
      run={async ({ at }) => open(history[Number(at)] ?? "")}
    >
      <div class="history">
        {history.map((sql, index) => (
          <label key={sql}>
            <input type="radio" name="at" value={index} defaultChecked={index === 0} />
            <pre>{sql}</pre>
          </label>
        ))}
      </div>
    </Action>
  );
}
