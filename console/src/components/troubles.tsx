// The jobs of all pools that need a person, for the first page.

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { withRemedy } from "../advice";
import { getAll, type HttpError, path } from "../api";
import { count } from "../format";
import { type Job, type Trouble, troubleOf } from "../jobs";
import { choosePool, DEFAULT_POOL, pools } from "../pool";
import { type Resource, usePolled } from "../resource";

const SHOWN = 5;

export interface Troubles {
  /** The worst come first. */
  found: (Trouble & { pool: string; job: string })[];
  /** Whether the user may not see the jobs of a pool. */
  isDenied: boolean;
}

export function useTroubles(): Resource<Troubles> {
  const load = useMemo(() => {
    // A denied request is not repeated, because each denial is audited.
    const denied = new Set<string>();
    return async (signal: AbortSignal): Promise<Troubles> => {
      const visible = (await getAll<{ name: string }>("pools", {}, signal)).map(({ name }) => name);
      const found: Troubles["found"] = [];
      for (const pool of new Set([DEFAULT_POOL, ...visible].filter((name) => !denied.has(name)))) {
        const jobs = await getAll<Job>("jobs", { pool: pool === DEFAULT_POOL ? null : pool }, signal).catch(
          (error: HttpError) => {
            if (error.status !== 403) throw error;
            denied.add(pool);
          },
        );
        for (const job of jobs ?? []) {
          const trouble = troubleOf(job);
          if (trouble) found.push({ ...trouble, pool, job: job.name });
        }
      }
      return { found: found.sort((a, b) => a.tone.localeCompare(b.tone)), isDenied: denied.size > 0 };
    };
  }, []);
  return usePolled(load);
}

export function TroubledJobs({ data, error }: Resource<Troubles>): VNode {
  const [shown, show] = useState(SHOWN);
  const found = data?.found ?? [];
  const open = (event: Event, pool: string): void => {
    if (pool === pools().current) return;
    location.assign((event.currentTarget as HTMLAnchorElement).href);
    choosePool(pool);
  };
  return (
    <>
      {error && <p class="alert warn">The jobs cannot be checked: {error.message}</p>}
      {found.slice(0, shown).map(({ pool, job, tone, text, cause }) => (
        <p key={`${pool} ${job}`} class={`alert ${tone}`} role="alert">
          <a href={path`#/jobs/${job}`} onClick={(event) => open(event, pool)}>
            Job {job}
          </a>
          {pool !== DEFAULT_POOL && ` of pool ${pool}`} {text}
          {cause ? `: ${withRemedy(cause)}` : "."}
        </p>
      ))}
      {found.length > shown && (
        <div class="actions">
          <button type="button" onClick={() => show(Number.POSITIVE_INFINITY)}>
            Show {count(found.length - shown)} more
          </button>
        </div>
      )}
      {data?.isDenied && (
        <p class="muted">
          Jobs may be failing unseen. To see them, ask an administrator for READ on the topic _flow-status.
        </p>
      )}
    </>
  );
}
