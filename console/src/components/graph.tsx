// The operators of a job as a graph, from its sources on the left to its sinks.

import type { VNode } from "preact";
import { useMemo, useRef } from "preact/hooks";
import { count, percent, rate, size } from "../format";
import type { Operator, Report } from "../jobs";

const WIDTH = 176;
const HEIGHT = 92;
const GAP_X = 56;
const GAP_Y = 20;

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
    const inputs = operator.inputs?.map((index) => shownAs[index] ?? 0) ?? [];
    const [first = -1] = inputs;
    const input = kept[first];
    if (operator.name === "Project" && input) {
      input.busy += operator.busy;
      input.back_pressure = Math.max(0, input.back_pressure - operator.busy);
      shownAs.push(first);
    } else {
      shownAs.push(kept.push({ ...operator, inputs }) - 1);
    }
  }
  return kept;
}

/** Inputs come before their consumers, so one pass puts each operator to the right of them, in the first free row. */
function place(operators: Operator[]): Placed[] {
  const placed: Placed[] = [];
  const free: number[] = [];
  for (const operator of operators) {
    const inputs = (operator.inputs ?? []).flatMap((index) => placed[index] ?? []);
    const column = Math.max(-1, ...inputs.map((input) => input.column)) + 1;
    const y = Math.max(free[column] ?? 0, inputs[0]?.y ?? 0);
    free[column] = y + HEIGHT + GAP_Y;
    placed.push({ operator, column, x: column * (WIDTH + GAP_X), y });
  }
  return placed;
}

/** The rows per second that each operator has emitted between the last two reports. */
function useOutputRates(report: Report): (number | undefined)[] {
  const previous = useRef<Report>(undefined);
  return useMemo(() => {
    const last = previous.current;
    previous.current = report;
    return report.operators.map((operator, index) => {
      const before = last?.operators[index];
      if (!last || !before) return undefined;
      const rows = Math.max(0, Number(operator.rows_out) - Number(before.rows_out));
      return (1000 * rows) / Math.max(1, report.reported_at_ms - last.reported_at_ms);
    });
  }, [report]);
}

function toneOf({ bad_records, back_pressure }: Operator): string {
  return bad_records ? "failing" : back_pressure > 0.5 ? "pressed" : "";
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

export function Graph({ report: whole }: { report: Report }): VNode {
  const report = useMemo(() => ({ ...whole, operators: withoutProjections(whole.operators) }), [whole]);
  const placed = place(report.operators);
  const rates = useOutputRates(report);
  const width = Math.max(...placed.map((of) => of.x)) + WIDTH;
  const height = Math.max(...placed.map((of) => of.y)) + HEIGHT;
  return (
    <div class="card scroll graph">
      <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`} style={{ minWidth: `${0.8 * width}px` }}>
        <title>Operators</title>
        {placed.flatMap((to, index) =>
          to.operator.inputs?.map((input) => {
            const from = placed[input];
            return from && <Edge key={`${input}-${index}`} from={from} to={to} rows={rates[input]} />;
          }),
        )}
        {placed.map(({ operator, x, y }) => (
          <foreignObject key={`${x}-${y}`} x={x} y={y} width={WIDTH} height={HEIGHT}>
            <div class={`operator ${toneOf(operator)}`} title={`${operator.name} ${operator.table ?? ""}`}>
              <strong>
                {operator.name} {operator.table && <em>{operator.table}</em>}
              </strong>
              <span>
                {count(operator.rows_in)} in · {count(operator.rows_out)} out
              </span>
              <span>
                {percent(operator.busy)} busy · {percent(operator.back_pressure)} blocked
              </span>
              <span>
                {operator.state_bytes > 0 && `${size(operator.state_bytes)} of state `}
                {operator.late_rows > 0 && `${count(operator.late_rows)} late`}
                {Boolean(operator.bad_records) && <span class="bad">{count(operator.bad_records)} refused</span>}
              </span>
            </div>
          </foreignObject>
        ))}
      </svg>
    </div>
  );
}
