// Records per second, from the growth of end offsets between two responses.

import { useMemo, useRef } from "preact/hooks";
import type { Int } from "./api";

const SAMPLES_MAX = 60;

interface Counter {
  name: string;
  end_offsets: Int | null;
}

interface Series {
  count: bigint;
  at: number;
  rates: number[];
}

/** The recent rates of each topic, oldest first. */
export function useRates(topics: Counter[] | Counter | undefined): (name: string) => number[] {
  const known = useRef(new Map<string, Series>());
  return useMemo(() => {
    const at = performance.now();
    const next = new Map<string, Series>();
    for (const { name, end_offsets } of [topics ?? []].flat()) {
      if (end_offsets === null) continue;
      const count = BigInt(end_offsets);
      const last = known.current.get(name);
      const rates = last ? [...last.rates, Math.max(0, (1000 * Number(count - last.count)) / (at - last.at))] : [];
      next.set(name, { count, at, rates: rates.slice(-SAMPLES_MAX) });
    }
    known.current = next;
    return (name) => next.get(name)?.rates ?? [];
  }, [topics]);
}

/** Adds series that end at the same time. */
export function total(all: number[][]): number[] {
  const length = all.reduce((longest, rates) => Math.max(longest, rates.length), 0);
  return Array.from({ length }, (_, index) => all.reduce((sum, rates) => sum + (rates.at(index - length) ?? 0), 0));
}
