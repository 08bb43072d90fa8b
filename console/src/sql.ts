// SQL that a worker runs with the caller's rights.

import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { HttpError, type Position, path, request, send } from "./api";
import { inPool } from "./pool";

export type Row = (string | null)[];

export interface Result {
  /** The name of each, and whether it is a number. */
  columns: [string, boolean][];
  /** What the text of each column stands for. A worker of 0.6.0 does not say. */
  kinds?: ("number" | "json" | "interval" | "text")[];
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
  /** Its statements. */
  sql: string;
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
  // The caller notices a connection that breaks, because the last line is missing.
  const read = () => reader?.read().catch(() => undefined);
  for (let chunk = await read(); chunk?.value !== undefined; chunk = await read()) {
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
  changed: () => unknown,
  signal?: AbortSignal,
  isExport?: true,
): Promise<Run["state"]> {
  const response = await send("POST", inPool("sql"), { sql, zone: zone(), export: isExport }, signal);
  for await (const { columns, kinds, rows, notice, completed, done, error } of linesOf(response)) {
    if (error) throw new HttpError(422, error.message, error.position);
    if (done) return done.truncated ? "truncated" : "finished";
    const text = notice ?? completed;
    if (text) messages.push({ text, isChange: !notice });
    if (columns) results.push({ columns, rows: [] });
    const result = results.at(-1);
    if (result && kinds) result.kinds = kinds;
    for (const row of rows ?? []) result?.rows.push(row);
    await changed();
  }
  throw new HttpError(0, "The connection has ended before the query did.");
}

/** The whole results of statements that end by themselves. */
export async function runToEnd(sql: string, signal?: AbortSignal): Promise<Run> {
  const output: Output = { results: [], messages: [] };
  return { state: await follow(sql, output, () => {}, signal), sql, ...output };
}

/** Passes the rows of the first result to `take` as they arrive, with the limits of an export. Fails unless these are all. */
export async function streamRows(sql: string, signal: AbortSignal, take: (rows: Row[]) => unknown): Promise<void> {
  const output: Output = { results: [], messages: [] };
  const state = await follow(sql, output, () => take(output.results[0]?.rows.splice(0) ?? []), signal, true);
  if (state === "truncated") {
    throw new Error(
      "The result exceeds a million rows or 128 MiB, or a row exceeds 8 MiB. Select less, or use thalweg-flow sql.",
    );
  }
}

/** Whether running the statements again could repeat a change. One that was interrupted may have made it. */
export function mayHaveChanged({ state, results, messages, error }: Run): boolean {
  const isInterrupted = state === "canceled" || error?.status === 0;
  return messages.some(({ isChange }) => isChange) || (isInterrupted && results.length === 0);
}

/** The rows of one statement that ends by itself. */
export async function rowsOf(sql: string, signal?: AbortSignal): Promise<Row[]> {
  return (await runToEnd(sql, signal)).results[0]?.rows ?? [];
}

interface Runner {
  run?: Run;
  /** The same, without waiting for the next rendering. */
  latest: { current: Run | undefined };
  start: (sql: string) => void;
  cancel: () => void;
}

/** One query at a time. Leaving the page cancels it. */
export function useSql(): Runner {
  const [run, setRun] = useState<Run>();
  const latest = useRef<Run | undefined>(undefined);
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
      if (current.current !== controller) return;
      latest.current = { state, sql, ...output, error, elapsedMs };
      setRun(latest.current);
    };
    show("running");
    follow(sql, output, () => show("running"), controller.signal).then(show, (error) =>
      controller.signal.aborted ? show("canceled") : show("failed", error),
    );
  }, []);
  useEffect(() => cancel, [cancel]);
  return { run, latest, start, cancel };
}
