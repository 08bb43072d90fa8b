// SQL that a worker runs with the caller's rights.

import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { HttpError, type Position, path, request, send } from "./api";
import { inPool } from "./pool";

export type Row = (string | null)[];

export interface Result {
  /** The name of each, and whether it is a number. */
  columns: [string, boolean][];
  rows: Row[];
}

export interface Message {
  text: string;
  /** Whether it is the command tag of a statement that has changed the cluster. */
  isChange: boolean;
}

/** What deploying a script does to the state of its job. */
export interface ChangePlan {
  steps: string[];
  /** The options that would let a refused change go ahead. */
  requires: string[];
}

export interface Run {
  state: "running" | "finished" | "truncated" | "canceled" | "failed";
  /** One for each statement that has any. */
  results: Result[];
  /** What statements have changed, and warnings about the tables that they read. */
  messages: Message[];
  error?: HttpError;
  /** How long it took, once it has ended. */
  elapsedMs?: number;
}

interface Line extends Partial<Result> {
  notice?: string;
  completed?: string;
  done?: { truncated: boolean };
  error?: { message: string; position: Position | null };
}

const zone = (): string => Intl.DateTimeFormat().resolvedOptions().timeZone;

export function deploy(name: string, sql: string, replace: boolean, accept: string[]): Promise<void> {
  return request("PUT", inPool(path`jobs/${name}`), { sql, zone: zone(), replace, accept });
}

/** Changes nothing. */
export function planChange(name: string, sql: string, accept: string[]): Promise<ChangePlan> {
  return request("PUT", inPool(path`jobs/${name}`), { sql, zone: zone(), replace: true, accept, dry_run: true });
}

export function quoted(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

async function* linesOf(response: Response): AsyncGenerator<Line> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader?.read(); chunk?.value !== undefined; chunk = await reader?.read()) {
    const lines = chunk.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines.filter(Boolean)) yield JSON.parse(line);
  }
}

type Output = Pick<Run, "results" | "messages">;

/** Adds to the output, and calls `changed`, until the statements end. */
async function follow(
  sql: string,
  { results, messages }: Output,
  changed: () => void,
  signal?: AbortSignal,
): Promise<Run["state"]> {
  const response = await send("POST", inPool("sql"), { sql, zone: zone() }, signal);
  for await (const { columns, rows, notice, completed, done, error } of linesOf(response)) {
    if (error) throw new HttpError(422, error.message, error.position);
    if (done) return done.truncated ? "truncated" : "finished";
    const text = notice ?? completed;
    if (text) messages.push({ text, isChange: !notice });
    if (columns) results.push({ columns, rows: [] });
    results.at(-1)?.rows.push(...(rows ?? []));
    changed();
  }
  throw new HttpError(0, "The connection has ended before the query did.");
}

/** The whole results of statements that end by themselves. */
export async function runToEnd(sql: string, signal?: AbortSignal): Promise<Run> {
  const output: Output = { results: [], messages: [] };
  return { state: await follow(sql, output, () => {}, signal), ...output };
}

/** The rows of one statement that ends by itself. */
export async function rowsOf(sql: string, signal?: AbortSignal): Promise<Row[]> {
  return (await runToEnd(sql, signal)).results[0]?.rows ?? [];
}

/** One query at a time. Leaving the page cancels it. */
export function useSql(): { run?: Run; start: (sql: string) => void; cancel: () => void } {
  const [run, setRun] = useState<Run>();
  const current = useRef<AbortController>(undefined);
  const cancel = useCallback(() => current.current?.abort(), []);
  const start = useCallback((sql: string) => {
    current.current?.abort();
    const controller = new AbortController();
    const output: Output = { results: [], messages: [] };
    current.current = controller;
    const started = performance.now();
    const show = (state: Run["state"], error?: HttpError): void => {
      const elapsedMs = state === "running" ? undefined : performance.now() - started;
      if (current.current === controller) setRun({ state, ...output, error, elapsedMs });
    };
    show("running");
    follow(sql, output, () => show("running"), controller.signal).then(show, (error) =>
      controller.signal.aborted ? show("canceled") : show("failed", error),
    );
  }, []);
  useEffect(() => cancel, [cancel]);
  return { run, start, cancel };
}
