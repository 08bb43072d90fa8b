// Data that is loaded again while the page is visible.

import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { HttpError, request } from "./api";

const REFRESH_MS = 2000;

export interface Resource<T> {
  data?: T;
  error?: Error;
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
  const [state, setState] = useState<{ data?: T; error?: Error; source?: typeof load }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    (async () => {
      while (!signal.aborted) {
        const started = performance.now();
        let data: T | undefined;
        try {
          data = await load(signal);
          if (!signal.aborted) setState({ data, source: load });
        } catch (error) {
          if (!signal.aborted) setState((last) => ({ ...last, error: error as Error }));
        }
        const elapsedMs = performance.now() - started;
        await pause(typeof pace === "number" ? backOff(pace, elapsedMs) : pace(elapsedMs, data));
      }
    })();
    return () => controller.abort();
  }, [load, pace, round]);
  const { data, error, source } = state;
  return { data, error, isStale: source !== load, reload: () => setRound((last) => last + 1) };
}

export function useResource<T>(route: string, refreshMs?: number): Resource<T> {
  return usePolled(
    useCallback((signal: AbortSignal) => request<T>("GET", route, undefined, signal), [route]),
    refreshMs,
  );
}

/** As `useResource`, but a denied request is not repeated, because each denial is audited. */
export function useIfAllowed<T>(route: string): Resource<T | undefined> {
  const load = useMemo(() => {
    let isDenied = false;
    return async (signal: AbortSignal): Promise<T | undefined> => {
      try {
        return isDenied ? undefined : await request<T>("GET", route, undefined, signal);
      } catch (error) {
        isDenied = error instanceof HttpError && error.status === 403;
        throw error;
      }
    };
  }, [route]);
  return usePolled(load);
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
