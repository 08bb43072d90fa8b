// The jobs and connectors of thalweg-flow, from the two compacted topics in which workers and commands keep them.

import { useMemo } from "preact/hooks";
import { type HttpError, type Int, type Parameters, parseExact } from "./api";
import { fetchPage } from "./reader";
import { type Resource, usePolled } from "./resource";

/** As in the worker: after this time without a report, the job's worker counts as gone. */
const REPORT_AGE_MS_MAX = 15_000;

export interface Operator {
  name: string;
  /** Of a source or a sink. */
  table?: string;
  /** Indexes of the operators that feed it. Older workers do not report them. */
  inputs?: number[];
  rows_in: Int;
  rows_out: Int;
  late_rows: Int;
  /** Of a connector's step. Older workers do not report them. */
  bad_records?: Int;
  state_bytes: Int;
  busy: number;
  back_pressure: number;
}

export interface Source {
  table: string;
  lag: Int;
  dead_letters: Int;
  skipped: Int;
}

export interface Report {
  worker: string;
  revision: Int;
  reported_at_ms: number;
  phase: string;
  error: string | null;
  restarts: Int;
  rows_per_second: number;
  back_pressure: number;
  state_bytes: Int;
  sources: Source[];
  operators: Operator[];
  log?: { text: string }[];
}

export interface Job {
  name: string;
  state: string;
  report?: Report;
}

interface Deployment {
  revision: Int;
  is_paused: boolean;
}

/** The latest JSON value of each key. */
class CompactedTopic<T> {
  readonly values = new Map<string, T>();
  private position: Parameters = {};

  constructor(private readonly topic: string) {}

  async catchUp(signal: AbortSignal): Promise<void> {
    try {
      for (let isAtEnd = false; !isAtEnd; ) {
        const page = await fetchPage(this.topic, { ...this.position, limit: 10_000 }, signal);
        for (const [key, value] of new Map(page.records.map((record) => [record.key ?? "", record.value]))) {
          if (value === null) this.values.delete(key);
          else this.values.set(key, parseExact(value) as T);
        }
        this.position = { cursor: page.cursor };
        isAtEnd = page.end;
      }
    } catch (error) {
      // The topic does not exist yet, or it was deleted.
      if (![404, 410].includes((error as HttpError).status)) throw error;
      this.values.clear();
      this.position = {};
    }
  }
}

function jobOf(name: string, deployment: Deployment, latest?: Report): Job {
  const isCurrent =
    latest?.revision === deployment.revision &&
    latest.phase !== "stopped" &&
    (["finished", "failed"].includes(latest.phase) || Date.now() - latest.reported_at_ms < REPORT_AGE_MS_MAX);
  const report = isCurrent ? latest : undefined;
  return { name, report, state: deployment.is_paused ? "paused" : (report?.phase ?? "pending") };
}

export function useJobs(): Resource<Job[]> {
  const load = useMemo(() => {
    const deployments = new CompactedTopic<Deployment>("_flow-jobs");
    const reports = new CompactedTopic<Report>("_flow-status");
    return async (signal: AbortSignal): Promise<Job[]> => {
      const settled = await Promise.allSettled([deployments.catchUp(signal), reports.catchUp(signal)]);
      for (const outcome of settled) if (outcome.status === "rejected") throw outcome.reason;
      const jobs = Array.from(deployments.values, ([name, of]) => jobOf(name, of, reports.values.get(name)));
      return jobs.sort((a, b) => a.name.localeCompare(b.name));
    };
  }, []);
  return usePolled(load);
}
