// The sources of a job, with their lag and their watermarks.

import type { ComponentChildren, VNode } from "preact";
import type { Int } from "../api";
import { count, duration, time } from "../format";
import type { LakeTable, Report, Source } from "../jobs";
import { type Column, Table } from "./table";

const warned = (value: Source["skipped"]): VNode => <span class={value > 0 ? "warn" : ""}>{count(value)}</span>;

export const lagOf = ({ lag }: Source | LakeTable): ComponentChildren =>
  lag === null ? <span class="muted">unknown</span> : count(lag);

const SOURCE_COLUMNS: Column<Source>[] = [
  ["Source", (of) => of.table],
  ["Lag", lagOf, "number"],
  ["Dead letters", (of) => warned(of.dead_letters), "number"],
  ["Skipped", (of) => warned(of.skipped), "number"],
];

/** A table can be read by several operators, and the earliest watermark holds the job back. */
function watermarkOf({ table }: Source, { operators = [] }: Report): number | undefined {
  const own = operators.filter((of) => of.name === "Source" && of.table === table && of.watermark);
  return own.length > 0 ? Math.min(...own.map((of) => Number(of.watermark))) : undefined;
}

function Watermark({ at, now }: { at?: number; now: Int }): VNode {
  if (at === undefined) return <span class="muted">none</span>;
  const age = Number(now) - at;
  return (
    <>
      {time(at).slice(0, -4)}{" "}
      <span class={age < 0 ? "warn" : "muted"}>
        {duration(Math.abs(age))} {age < 0 ? "ahead of" : "behind"} the clock
      </span>
    </>
  );
}

export function Sources({ report }: { report: Report }): VNode {
  const eventTime: Column<Source>[] = [
    ["Watermark", (of) => <Watermark at={watermarkOf(of, report)} now={report.reported_at_ms} />],
    ["Slowest partition", (of) => of.slowest_partition ?? "–", "wide"],
  ];
  const hasEventTime = report.sources.some((of) => of.slowest_partition || watermarkOf(of, report) !== undefined);
  const columns = hasEventTime ? [...SOURCE_COLUMNS, ...eventTime] : SOURCE_COLUMNS;
  return <Table rows={report.sources} columns={columns} id={(of) => of.table} />;
}
