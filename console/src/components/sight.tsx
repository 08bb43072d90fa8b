// The broker leaves out of a list what the user may not see. These say so.

import type { VNode } from "preact";
import { type Resource, useResource } from "../resource";

const REFRESH_MS = 10_000;

const RIGHTS = {
  problems: "DESCRIBE on the cluster",
  topics: "DESCRIBE on their topics",
  views: "DESCRIBE and DESCRIBE_CONFIGS on them",
  groups: "DESCRIBE on them, or on the cluster",
};

export type Kind = keyof typeof RIGHTS;

/** Whether the user sees all of each kind. */
export function useSight(): Resource<Record<Kind, boolean>> {
  return useResource("sight", REFRESH_MS);
}

export function Hidden({ kind, noun }: { kind: Kind; noun: string }): VNode {
  return (
    <p class="muted">
      Your ACLs may hide {noun}. To see them, ask an administrator for {RIGHTS[kind]}.
    </p>
  );
}
