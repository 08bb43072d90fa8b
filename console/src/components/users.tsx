// The jobs that use a topic, for the dialog that deletes it.

import type { VNode } from "preact";
import { useCallback } from "preact/hooks";
import { inConsoleTerms } from "../advice";
import { getAll } from "../api";
import type { Job } from "../jobs";
import { pools } from "../pool";
import { usePolled } from "../resource";

/** The dialog is rarely open for so long. */
const REFRESH_MS = 60_000;

function InPool({ topic, pool }: { topic: string; pool?: string }): VNode {
  const { data: jobs = [], error } = usePolled(
    useCallback((signal: AbortSignal) => getAll<Job>("jobs", { pool }, signal), [pool]),
    REFRESH_MS,
  );
  const matches = (name: string): boolean =>
    name === topic || (name.endsWith("*") && topic.startsWith(name.slice(0, -1)));
  const users = jobs.filter((job) => job.topics?.some(matches));
  const place = pool ? ` of pool ${pool}` : "";
  if (error)
    return (
      <strong>
        {" "}
        It is not known whether jobs{place} use it: {inConsoleTerms(error.message)}
      </strong>
    );
  return <strong>{users.map(({ name }) => ` Job ${name}${place} uses it, and may fail without it.`)}</strong>;
}

/** Names the jobs of all pools whose state the user may read. */
export function TopicUsers({ topic }: { topic: string }): VNode {
  const { names } = pools();
  return (
    <>
      {(names.length ? names : [undefined]).map((pool) => (
        <InPool key={pool} topic={topic} pool={pool} />
      ))}
    </>
  );
}
