// The choice of a pool of workers, and commands that act on it.

import type { VNode } from "preact";
import { choosePool, poolParameter, pools } from "../pool";

export function PoolChoice(): VNode | null {
  const { names, current } = pools();
  if (names.length === 0) return null;
  return (
    <select aria-label="Pool" value={current} onChange={(event) => choosePool(event.currentTarget.value)}>
      {names.map((name) => (
        <option key={name} value={name}>
          Pool {name}
        </option>
      ))}
    </select>
  );
}

/** A command of the worker. Without `--pool` it would act on the default pool. */
export function FlowCommand({ words }: { words: string }): VNode {
  const { pool } = poolParameter();
  return <code>{pool ? `thalweg-flow --pool ${pool} ${words}` : `thalweg-flow ${words}`}</code>;
}
