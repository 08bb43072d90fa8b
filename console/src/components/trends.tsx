// Charts of a job's rate and lag, since its page was opened.

import type { VNode } from "preact";
import { useMemo, useRef } from "preact/hooks";
import type { Job } from "../jobs";
import type { Rate } from "../rates";
import { Chart } from "./chart";

const KEPT_MS = 900_000;
/** A longer time between two responses, as in a hidden tab, is a gap in the charts. */
const GAP_MS = 30_000;

interface Sample {
  at: number;
  rate: Rate;
  lag: Rate;
}

/** Adds a sample for each response. */
export function useSamples(job: Job): Sample[] {
  const samples = useRef<Sample[]>([]);
  return useMemo(() => {
    const at = Date.now();
    const kept = samples.current.filter((of) => at - of.at < KEPT_MS);
    if (at - (kept.at(-1)?.at ?? at) > GAP_MS) kept.push({ at, rate: null, lag: null });
    kept.push({ at, rate: job.report?.rows_per_second ?? null, lag: job.lag === null ? null : Number(job.lag) });
    samples.current = kept;
    return kept;
  }, [job]);
}

export function Trends({ samples }: { samples: Sample[] }): VNode {
  const times = samples.map((of) => of.at);
  return (
    <div class="trends">
      <Chart title="Rows per second" values={samples.map((of) => of.rate)} times={times} />
      <Chart title="Lag in records" values={samples.map((of) => of.lag)} times={times} />
    </div>
  );
}
