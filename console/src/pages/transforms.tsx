// What a topic's transforms have done with its records.

import type { VNode } from "preact";
import type { Int } from "../api";
import { Stats } from "../components/page";
import { count, time } from "../format";

export interface Transform {
  kind: string;
  read: Int;
  passed: Int;
  filtered: Int;
  failed: Int;
  last_error: string | null;
  last_error_ms: Int | null;
  missing_brokers: number[];
}

export function TransformStatus({ of }: { of: Transform }): VNode {
  return (
    <>
      <Stats
        values={{
          Transform: of.kind,
          Read: count(of.read),
          Passed: count(of.passed),
          Filtered: count(of.filtered),
          Failed: <span class={of.failed > 0 ? "warn" : ""}>{count(of.failed)}</span>,
        }}
      />
      {of.missing_brokers.length > 0 && (
        <p class="muted">The counts lack these brokers, which did not report: {of.missing_brokers.join(", ")}</p>
      )}
      {of.last_error_ms !== null && (
        <p class="alert">
          Last error, at {time(of.last_error_ms)}: {of.last_error}
        </p>
      )}
    </>
  );
}
