// The operators of a job as a graph, from its sources on the left to its sinks.

import type { VNode } from "preact";
import { clock, count, percent, rate, size, time } from "../format";
import { isBlocked, type Operator } from "../jobs";

const WIDTH = 176;
const HEIGHT = 126;
const GAP_X = 56;
const GAP_Y = 20;

/** The names of operators in plans, where a user knows another. */
const LABELS: Record<string, string> = {
  EarlyWindowAggregate: "Aggregate in open windows",
  IntervalJoin: "Interval join",
  LookupJoin: "Lookup join",
  Match: "Pattern match",
  Materialize: "Current rows",
  Normalize: "Latest row of each key",
  OldRows: "Previous rows",
  Over: "Window function",
  Rank: "Top rows",
  TemporalJoin: "Temporal join",
  WindowAggregate: "Aggregate in windows",
  WindowJoin: "Window join",
};

interface Placed {
  operator: Operator;
  column: number;
  x: number;
  y: number;
}

/** Leaves out projections, which are half of most plans and pass each row on. Their time counts for their input. */
function withoutProjections(operators: Operator[]): Operator[] {
  const kept: Operator[] = [];
  const shownAs: number[] = [];
  for (const operator of operators) {
    const first = shownAs[operator.inputs?.[0] ?? -1] ?? -1;
    const input = kept[first];
    if (operator.name === "Project" && input) {
      input.busy += operator.busy;
      input.back_pressure = Math.max(0, input.back_pressure - operator.busy);
      shownAs.push(first);
    } else {
      shownAs.push(kept.push({ ...operator }) - 1);
    }
  }
  return kept.map((operator) => ({ ...operator, inputs: operator.inputs?.map((index) => shownAs[index] ?? 0) ?? [] }));
}

/** Puts each operator to the right of its inputs, in the first free row. Services may read each other's states, so an input that closes a cycle does not count. */
function place(operators: Operator[]): Placed[] {
  const placed: Placed[] = [];
  const free: number[] = [];
  const begun = new Set<number>();
  const visit = (index: number): Placed[] => {
    const operator = operators[index];
    if (operator && !begun.has(index)) {
      begun.add(index);
      const inputs = (operator.inputs ?? []).flatMap(visit);
      const column = Math.max(-1, ...inputs.map((input) => input.column)) + 1;
      const y = Math.max(free[column] ?? 0, inputs[0]?.y ?? 0);
      free[column] = y + HEIGHT + GAP_Y;
      placed[index] = { operator, column, x: column * (WIDTH + GAP_X), y };
    }
    const own = placed[index];
    return own ? [own] : [];
  };
  return operators.flatMap((_, index) => visit(index));
}

function toneOf(operator: Operator): string {
  if (operator.bad_records) return "failing";
  return isBlocked(operator) ? "pressed" : operator.late_rows > 0 ? "dropping" : "";
}

function Edge({ from, to, rows }: { from: Placed; to: Placed; rows?: number }): VNode {
  const [x, y, endY] = [from.x + WIDTH, from.y + HEIGHT / 2, to.y + HEIGHT / 2];
  return (
    <g class={rows ? "edge flowing" : "edge"}>
      <path d={`M${x},${y} H${to.x - GAP_X} c${GAP_X / 2},0 ${GAP_X / 2},${endY - y} ${GAP_X},${endY - y}`} />
      {rows !== undefined && (
        <text x={x + 6} y={y - 8}>
          {rate(rows)}/s
        </text>
      )}
    </g>
  );
}

export function Graph({ operators }: { operators: Operator[] }): VNode {
  const placed = place(withoutProjections(operators));
  const width = Math.max(...placed.map((of) => of.x)) + WIDTH;
  const height = Math.max(...placed.map((of) => of.y)) + HEIGHT;
  return (
    <div class="card scroll graph">
      <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`} style={{ minWidth: `${0.8 * width}px` }}>
        <title>Operators</title>
        {placed.flatMap((to, index) =>
          to.operator.inputs?.map((input) => {
            const from = placed[input];
            return from && <Edge key={`${input}-${index}`} from={from} to={to} rows={from.operator.rows_per_second} />;
          }),
        )}
        {placed.map(({ operator, x, y }) => (
          <foreignObject key={`${x}-${y}`} x={x} y={y} width={WIDTH} height={HEIGHT}>
            <div
              class={`operator ${operator.name === "State" ? "state" : ""} ${toneOf(operator)}`}
              title={`${operator.name} ${operator.table ?? ""}`}
            >
              <strong>
                {LABELS[operator.name] ?? operator.name} {operator.table && <em>{operator.table}</em>}
              </strong>
              <span>
                {count(operator.rows_in)} in · {count(operator.rows_out)} out
              </span>
              <span>
                {percent(operator.busy)} busy · {percent(operator.back_pressure)} blocked
              </span>
              {Boolean(operator.watermark) && (
                <span title={time(operator.watermark ?? 0)}>watermark {clock(Number(operator.watermark))}</span>
              )}
              <span>
                {operator.state_bytes > 0 && `${size(operator.state_bytes)} of state `}
                {operator.late_rows > 0 && <span class="warn">{count(operator.late_rows)} late</span>}
                {Boolean(operator.bad_records) && <span class="bad">{count(operator.bad_records)} refused</span>}
              </span>
            </div>
          </foreignObject>
        ))}
      </svg>
    </div>
  );
}
