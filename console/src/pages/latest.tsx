// A live bar chart of a number in the latest record of each key, such as a job's totals. It reads from the WebSocket.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { parseExact, path, withQuery } from "../api";
import { Alert, Empty } from "../components/page";
import { type Column, Table } from "../components/table";
import type { Page } from "../reader";
import { setParameters, useRoute } from "../route";

/** Offsets of each partition that are read first, and keys that are kept. */
const RECENT = 1000;
const BARS = 20;

type Numbers = Record<string, number>;

function numbersOf(value: string | null): Numbers {
  try {
    const fields = Object.entries(JSON.parse(value ?? ""));
    return Object.fromEntries(fields.filter(([, field]) => Number.isFinite(field))) as Numbers;
  } catch {
    return {};
  }
}

/** A job's key is a JSON object, whose values are enough. */
function labelOf(key: string): string {
  try {
    return key.startsWith("{") ? Object.values(parseExact(key) as object).join(", ") : key;
  } catch {
    return key;
  }
}

function useLatest(topic: string): { rows: [string, Numbers][]; error?: Error } {
  const [rows, setRows] = useState<[string, Numbers][]>([]);
  const [error, setError] = useState<Error>();
  useEffect(() => {
    const latest = new Map<string, Numbers>();
    const url = new URL(
      withQuery(path`../api/v1/topics/${topic}/stream`, { offset: -RECENT, limit: RECENT }),
      location.href,
    );
    const socket = new WebSocket(url.href.replace(/^http/, "ws"));
    socket.onmessage = ({ data }) => {
      const page: Partial<Page> & { message?: string } = JSON.parse(data);
      if (page.message) setError(new Error(page.message));
      for (const { key, value } of page.records ?? []) {
        latest.delete(String(key));
        if (value !== null) latest.set(String(key), numbersOf(value));
      }
      for (const key of [...latest.keys()].slice(0, -RECENT)) latest.delete(key);
      setRows([...latest]);
    };
    socket.onclose = () => setError((last) => last ?? new Error("The connection was refused or has ended."));
    return () => socket.close();
  }, [topic]);
  return { rows, error };
}

export function Latest({ topic }: { topic: string }): VNode {
  const { rows, error } = useLatest(topic);
  const fields = [...new Set(rows.flatMap(([, numbers]) => Object.keys(numbers)))];
  const field = useRoute().query.get("field") ?? fields[0] ?? "";
  const all = rows.flatMap(([key, { [field]: value }]) => (typeof value === "number" ? [{ key, value }] : []));
  const bars = all.sort((a, b) => b.value - a.value).slice(0, BARS);
  const columns: Column<{ key: string; value: number }>[] = [
    ["Key", (of) => labelOf(of.key), "mono"],
    ["Share of the largest", (of) => <progress value={of.value} max={bars[0]?.value} aria-label={of.key} />, "bar"],
    ["Value", (of) => of.value.toLocaleString("en-US", { maximumSignificantDigits: 15 }), "number"],
  ];
  return (
    <>
      <Alert error={error} />
      {fields.length === 0 ? (
        <Empty title="Nothing to chart yet">
          The chart needs records with keys, and JSON values with a numeric field.
        </Empty>
      ) : (
        <>
          <div class="toolbar">
            <select
              aria-label="Field"
              value={field}
              onChange={(event) => setParameters({ field: event.currentTarget.value })}
            >
              {fields.map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
            <span class="muted">The latest value of the top {BARS} recently updated keys</span>
          </div>
          <Table rows={bars} columns={columns} id={(of) => of.key} />
        </>
      )}
    </>
  );
}
