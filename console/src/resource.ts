// Data that is loaded again while the page is visible.

import { useCallback, useEffect, useState } from "preact/hooks";
import { get, HttpError, request } from "./api";

const REFRESH_MS = 2000;
/** Data is old once its renewal takes longer. A broker that hangs gives no error. */
const LATE_MS = 10_000;

export interface Resource<T> {
  data?: T;
  error?: Error;
  /** When the data came, in milliseconds since 1970. */
  loadedAt?: number;
  /** Whether the data is still that of an earlier request. */
  isStale?: boolean;
  reload: () => void;
}

/** Resolves after a time, but not while the tab is hidden. */
export async function pause(milliseconds: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, milliseconds));
  if (document.hidden) await new Promise((resolve) => addEventListener("visibilitychange", resolve, { once: true }));
}

/** The time until the next request, from the duration of the last one and its data, unless it failed. */
export type Pace<T> = (elapsedMs: number, data?: T) => number;

/** A slow broker is asked less often. */
export const backOff = (refreshMs: number, elapsedMs: number): number => Math.max(refreshMs, 5 * elapsedMs);

/** Calls `load` repeatedly. A new `load` starts over, and the last data stays until it responds. */
export function usePolled<T>(
  load: (signal: AbortSignal) => Promise<T>,
  pace: number | Pace<T> = REFRESH_MS,
): Resource<T> {
  const [state, setState] = useState<{ data?: T; error?: Error; loadedAt?: number; source?: typeof load }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    (async () => {
      while (!signal.aborted) {
        const started = performance.now();
        let data: T | undefined;
        const late = setTimeout(() => {
          const error = new HttpError(0, "The broker has not responded yet.");
          if (!signal.aborted) setState((last) => (last.loadedAt ? { error, ...last } : last));
        }, LATE_MS);
        try {
          data = await load(signal);
          if (!signal.aborted) setState({ data, loadedAt: Date.now(), source: load });
        } catch (error) {
          if (!signal.aborted) setState((last) => ({ ...last, error: error as Error }));
        }
        clearTimeout(late);
        const elapsedMs = performance.now() - started;
        // A request that has waited for an outage says nothing about the broker's load.
        const costMs = elapsedMs > LATE_MS ? 0 : elapsedMs;
        await pause(typeof pace === "number" ? backOff(pace, costMs) : pace(elapsedMs, data));
      }
    })();
    return () => controller.abort();
  }, [load, pace, round]);
  const { data, error, loadedAt, source } = state;
  return { data, error, loadedAt, isStale: source !== load, reload: () => setRound((last) => last + 1) };
}

export function useResource<T>(route: string, refreshMs?: number): Resource<T> {
  return usePolled(
    useCallback((signal: AbortSignal) => get<T>(route, signal), [route]),
    refreshMs,
  );
}

/** Loads a route once, for data that is costly or needs a right that the user may lack. */
export function useOnce<T>(route: string): Pick<Resource<T>, "data" | "error"> {
  const [state, setState] = useState<{ data?: T; error?: Error }>({});
  useEffect(() => {
    request<T>("GET", route).then(
      (data) => setState({ data }),
      (error) => setState({ error }),
    );
  }, [route]);
  return state;
}
