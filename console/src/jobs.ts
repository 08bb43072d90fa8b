// The jobs and connectors of thalweg-flow, as the API describes them.

import type { Int } from "./api";

export interface Operator {
  name: string;
  /** Of a source or a sink. */
  table?: string;
  /** Indexes of the operators that feed it. */
  inputs?: number[];
  rows_in: Int;
  rows_out: Int;
  /** Of its output. */
  rows_per_second?: number;
  late_rows: Int;
  timeless_rows?: Int;
  /** Of a connector's step. */
  bad_records?: Int;
  /** In milliseconds since 1970. */
  watermark?: Int | null;
  state_bytes: Int;
  busy: number;
  back_pressure: number;
}

export interface Source {
  table: string;
  lag: Int | null;
  dead_letters: Int;
  skipped: Int;
  /** The active partition with the lowest watermark. */
  slowest_partition?: string | null;
}

/** An Iceberg table that a job writes. */
export interface LakeTable {
  name: string;
  /** Unknown while the table is unavailable. */
  lag: Int | null;
  error: string | null;
  snapshot_id: string | null;
  committed_at_ms: Int | null;
}

/** A change that a job prepares while its previous version runs. */
export interface Upgrade {
  replayed: Int;
  remaining: Int;
  error: string | null;
}

export interface Report {
  upgrade?: Upgrade;
  /** What needs a person although the job runs. */
  warnings?: string[];
  worker: string;
  error: string | null;
  restarts: Int;
  rows_per_second: number;
  back_pressure: number;
  reported_at_ms: Int;
  /** The size of its local store, which has a minimum. */
  state_bytes: Int;
  /** The rows that earlier runs have dropped. All other counts are of this run. */
  dropped_before?: Int;
  sources: Source[];
  tables?: LakeTable[];
  /** Lists leave out these two. */
  operators?: Operator[];
  log?: { text: string }[];
}

export interface JobEvent {
  at_ms: Int;
  event: string;
  by?: string | null;
  error?: string;
  repeats?: { count: number; last_at_ms: Int };
}

export interface Job {
  name: string;
  state: string;
  is_deployed: boolean;
  is_foreground: boolean;
  lag: Int | null;
  report: Report | null;
  leftover: string | null;
  /** What it reads and writes. A final `*` marks a prefix. */
  topics?: string[];
  history?: JobEvent[];
}

/** A smaller lag is never alarming. */
const LAG_MIN = 1000;
const CATCH_UP_SECONDS_MAX = 10;

/** Whether the job needs long to read what is waiting, at its current rate. */
export function isBehind({ lag, report }: Job): boolean {
  return (lag ?? 0) > Math.max(LAG_MIN, CATCH_UP_SECONDS_MAX * (report?.rows_per_second ?? 0));
}

/** Its state, or what keeps it from making progress although its process is alive. */
export function stateOf(job: Job): string {
  const { state, report } = job;
  if (["failed", "paused"].includes(state) || !report) return state;
  if (report.error) return "retrying";
  return state === "running" && report.rows_per_second === 0 && isBehind(job) ? "stalled" : state;
}

export interface Trouble {
  tone: "warn" | "bad";
  /** Follows the job's name. */
  text: string;
  cause?: string | null;
}

/** Why the job's results are not what its script says, if they are not. */
export function troubleOf(job: Job): Trouble | undefined {
  const { error: cause, upgrade, tables, warnings } = job.report ?? {};
  const tableError = tables?.find((of) => of.error)?.error;
  const byState: Record<string, Trouble> = {
    failed: { tone: "bad", text: "has failed", cause },
    retrying: { tone: "bad", text: "is stopped by an error, and retries", cause },
    stalled: { tone: "warn", text: "has input, and reads none of it" },
    pending: { tone: "warn", text: "waits for a worker" },
    paused: { tone: "warn", text: "is paused" },
  };
  return (
    byState[stateOf(job)] ??
    (tableError ? { tone: "bad", text: "cannot write a table", cause: tableError } : undefined) ??
    (upgrade?.error ? { tone: "warn", text: "still runs its previous version", cause: upgrade.error } : undefined) ??
    (warnings?.[0] ? { tone: "warn", text: "has a warning", cause: warnings[0] } : undefined)
  );
}

export function isBlocked({ back_pressure }: Report | Operator): boolean {
  return back_pressure > 0.5;
}

/** The rows that are missing from its results. */
export function dropped({ sources, operators = [], dropped_before = 0 }: Report): bigint {
  const counts = [
    dropped_before,
    ...sources.flatMap((of) => [of.dead_letters, of.skipped]),
    ...operators.flatMap((of) => [of.late_rows, of.timeless_rows ?? 0]),
  ];
  return counts.reduce((sum: bigint, count) => sum + BigInt(count), 0n);
}
