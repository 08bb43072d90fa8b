// The moves of partitions between brokers: planned, queued or running.

import type { VNode } from "preact";
import type { Int } from "../api";
import { size } from "../format";
import { Meter } from "./page";
import { type Column, Table, TopicLinks } from "./table";

export interface Move {
  topic: string;
  partition: number;
  from: number[];
  to: number[];
  reason: string;
  bytes: Int;
  copied_bytes: Int | null;
}

/** The balancer names the goal of a move. */
const REASONS: Record<string, string> = {
  "dead node": "replaces a dead broker",
  "draining node": "drains a broker",
  "replication factor": "adds replicas",
  "full disk": "relieves a full disk",
  racks: "spreads over racks",
  "replicas of the topic": "spreads the topic",
  bytes: "evens out bytes",
  "replicas of the node": "evens out replicas",
  leaders: "evens out leaders",
};

function Change({ from, to }: Move): VNode {
  const [removed, added] = [from.filter((id) => !to.includes(id)), to.filter((id) => !from.includes(id))];
  const parts = [removed.length > 0 && `from ${removed.join(", ")}`, added.length > 0 && `to ${added.join(", ")}`];
  return (
    <span title={`Replicas: ${from.join(", ")} → ${to.join(", ")}`}>
      {parts.filter(Boolean).join(" ") || `leader to ${to[0]}`}
    </span>
  );
}

/** The share of a move's bytes that it has copied. */
export function copiedShare({ bytes, copied_bytes }: Move): number {
  return Math.min(1, Number(copied_bytes) / (Number(bytes) || 1));
}

function Copied(move: Move): VNode | string {
  if (move.copied_bytes === null) return "queued";
  return (
    <Meter label={`Move of ${move.topic}-${move.partition}`} share={copiedShare(move)}>
      {size(move.copied_bytes)}
    </Meter>
  );
}

const PLANNED_COLUMNS: Column<Move>[] = [
  ["Topic", (of) => <TopicLinks names={[of.topic]} />],
  ["Partition", (of) => of.partition, "number"],
  ["Brokers", Change],
  ["Reason", (of) => REASONS[of.reason] ?? of.reason, "wide"],
  ["Size", (of) => size(of.bytes), "number wide"],
];

export function Moves({ moves, isPlan }: { moves: Move[]; isPlan?: boolean }): VNode {
  const columns: Column<Move>[] = isPlan ? PLANNED_COLUMNS : [...PLANNED_COLUMNS, ["Copied", Copied]];
  return <Table rows={moves} columns={columns} id={(move) => `${move.topic} ${move.partition} ${move.to}`} />;
}
