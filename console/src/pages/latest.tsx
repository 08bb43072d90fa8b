// A live bar chart of a number in the latest record of each key, such as a job's totals. It reads from the WebSocket.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type Int, type Parameters, parseExact, path, withQuery } from "../api";
import { Alert, Empty } from "../components/page";
import { type Column, Table } from "../components/table";
import { Decoding } from "../decoding";
import { count } from "../format";
import type { Page } from "../reader";
import { setParameters, useRoute } from "../route";

/** Offsets of each partition that are read first, and keys that are kept. */
const RECENT = 1000;
const BARS = 20;
const RECONNECT_MS = 5000;

type Numbers = Record<string, Int>;

interface Entry {
  /** The stored key. Keys that differ can have the same label. */
  id: string;
  label: string;
  numbers: Numbers;
}

function numbersOf(value: string | null): Numbers {
  try {
    const fields = Object.entries(parseExact(value ?? "") as object);
    return Object.fromEntries(fields.filter(([, field]) => typeof field === "bigint" || Number.isFinite(field)));
  } catch {
    return {};
  }
}

/** A job's key decodes to a JSON object, whose values are enough. */
function labelOf(key: string): string {
  try {
    return key.startsWith("{") ? Object.values(parseExact(key) as object).join(", ") : key;
  } catch {
    return key;
  }
}

function useLatest(topic: string): { rows: Entry[]; hasForgotten: boolean; error?: Error } {
  const [rows, setRows] = useState<Entry[]>([]);
  const [hasForgotten, setForgotten] = useState(false);
  const [error, setError] = useState<Error>();
  useEffect(() => {
    const latest = new Map<string, Entry>();
    const decoding = new Decoding({ key: null, value: null });
    let socket: WebSocket;
    let wasOpen = false;
    let timer: number | undefined;
    let position: Parameters = { offset: -RECENT };
    const apply = (page: Partial<Page> & { message?: string; error_code?: number }): void => {
      wasOpen = page.error_code !== 403;
      // The records at the cursor have been deleted.
      if (page.error_code === 410) position = { offset: -RECENT };
      setError(page.message ? new Error(page.message) : undefined);
      if (page.cursor) position = { cursor: page.cursor };
      for (const stored of page.records ?? []) {
        const { key, value } = decoding.record(stored);
        const id = JSON.stringify([stored.key, stored.key_base64, stored.key_json]);
        latest.delete(id);
        if (value.text !== null)
          latest.set(id, { id, label: labelOf(String(key.text)), numbers: numbersOf(value.text) });
      }
      if (latest.size > RECENT) setForgotten(true);
      for (const id of [...latest.keys()].slice(0, -RECENT)) latest.delete(id);
      setRows([...latest.values()]);
    };
    const connect = (): void => {
      const route = withQuery(path`../api/v1/topics/${topic}/stream`, { ...position, limit: RECENT, decode: "both" });
      socket = new WebSocket(new URL(route, location.href).href.replace(/^http/, "ws"));
      socket.onmessage = ({ data }) => apply(JSON.parse(data));
      socket.onclose = () => {
        setError(
          (last) =>
            last ??
            new Error(
              "The connection was refused or has ended, so the chart is not current. It needs READ on the topic.",
            ),
        );
        // A refusal is not repeated, because each denial is audited.
        if (wasOpen) timer = setTimeout(connect, RECONNECT_MS);
      };
    };
    connect();
    return () => {
      clearTimeout(timer);
      socket.onclose = null;
      socket.close();
    };
  }, [topic]);
  return { rows, hasForgotten, error };
}

export function Latest({ topic }: { topic: string }): VNode {
  const { rows, hasForgotten, error } = useLatest(topic);
  const fields = [...new Set(rows.flatMap(({ numbers }) => Object.keys(numbers)))];
  const field = useRoute().query.get("field") ?? fields[0] ?? "";
  const all = rows.flatMap(({ id, label, numbers: { [field]: value } }) =>
    value === undefined ? [] : [{ id, label, value }],
  );
  const bars = all.sort((a, b) => Number(b.value > a.value) - Number(b.value < a.value)).slice(0, BARS);
  const columns: Column<{ label: string; value: Int }>[] = [
    ["Key", (of) => of.label, "mono"],
    [
      "Share of the largest",
      (of) => <progress value={Number(of.value)} max={Number(bars[0]?.value)} aria-label={of.label} />,
      "bar",
    ],
    [
      "Value",
      (of) =>
        of.value.toLocaleString("en-US", { maximumSignificantDigits: Number.isInteger(Number(of.value)) ? 21 : 15 }),
      "number",
    ],
  ];
  return (
    <>
      <Alert error={error} />
      {fields.length === 0 ? (
        <Empty title="Nothing to chart yet">
          The chart needs records with keys, and values with a numeric field, in JSON or with a registered schema.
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
            <span class="muted">
              The latest value of the top {BARS} keys, among the last {count(RECENT)} offsets of each partition and
              those since
            </span>
          </div>
          {hasForgotten && (
            <p class="warn">
              The topic has more keys, so this ranks only the {count(RECENT)} that were read last. To rank all, use{" "}
              <a href="#/sql">SQL</a>.
            </p>
          )}
          <Table rows={bars} columns={columns} id={(of) => of.id} />
        </>
      )}
    </>
  );
}
