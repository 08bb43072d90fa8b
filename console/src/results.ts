// Sorts and exports the result of a query. Values are text throughout, so none is rounded.

import type { Layout } from "./export";
import { csvCell } from "./spreadsheet";
import type { Result, Row } from "./sql";

const DECIMAL = /^(-?\d+)(?:\.(\d+))?$/;
const JSON_NUMBER = /^-?(0|[1-9]\d*)(\.\d+)?(e[+-]?\d+)?$/i;

const compare = <T>(a: T, b: T): number => Number(a > b) - Number(a < b);

/** NaN is the largest number, as in SQL. Decimals that are the same double are compared by their digits. */
function compareNumbers(a: string, b: string): number {
  const [x, y] = [a, b].map((text) => Number(text.replace(/^(-?)inf$/i, "$1Infinity"))) as [number, number];
  if (x !== y) return compare(Number.isNaN(x), Number.isNaN(y)) || compare(x, y);
  const [left, right] = [DECIMAL.exec(a), DECIMAL.exec(b)];
  if (!left || !right) return 0;
  const scaled = ([, whole, fraction = ""]: string[]): bigint =>
    BigInt(whole + fraction.padEnd(a.length + b.length, "0"));
  return compare(scaled(left), scaled(right));
}

/** As in SQL, a month counts 30 days. The single letters are those of ISO 8601, which has no minutes here. */
const SECONDS: Record<string, number> = { y: 31_104_000, mo: 2_592_000, d: 86_400, h: 3600, mi: 60, s: 1 };

/** The length of `1 year 2 mons -3 days +04:05:06.5`, of `3 days 4 hours`, or of `-P3DT6.5S`. */
function secondsOf(interval: string): number {
  let total = 0;
  for (const [, number, unit = ""] of interval.toLowerCase().matchAll(/(-?[\d.]+) ?(y|mo|d|h|mi|s)/g)) {
    total += Number(number) * (SECONDS[unit] ?? 0);
  }
  const [, sign, hours = 0, minutes = 0, seconds = 0] = /(-?)(\d+):(\d+):([\d.]+)/.exec(interval) ?? [];
  total += (sign ? -1 : 1) * (3600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
  return interval.startsWith("-P") ? -total : total;
}

const compareIntervals = (a: string, b: string): number => compare(secondsOf(a), secondsOf(b));

/** `sort` is the index of a column, with `-` before it for descending order. NULL comes last. */
export function sortedRows({ columns, kinds, rows }: Result, sort: string | null): Row[] {
  if (sort === null) return rows;
  const [column, sign] = [Math.abs(Number(sort)), sort.startsWith("-") ? -1 : 1];
  const order = columns[column]?.[1] ? compareNumbers : kinds?.[column] === "interval" ? compareIntervals : compare;
  return rows.toSorted((left, right) => {
    const [a, b] = [left[column] ?? null, right[column] ?? null];
    return a === null || b === null ? compare(a === null, b === null) : sign * order(a, b);
  });
}

/** In JSON, each row is an object, and a column whose name is taken gets underscores after it. */
export function layoutOf({ columns, kinds }: Result): Layout<Row> {
  const keys: string[] = [];
  for (let [name] of columns) {
    while (keys.includes(name)) name += "_";
    keys.push(name);
  }
  const field = (text: string | null, column: number): string => {
    const isJson = kinds?.[column] === "json" || (columns[column]?.[1] && JSON_NUMBER.test(text ?? ""));
    return `${JSON.stringify(keys[column])}:${isJson ? text : JSON.stringify(text)}`;
  };
  return {
    names: columns.map(([name]) => name),
    heading: columns.map(([name]) => csvCell(name)).join(),
    numeric: columns.map(([, isNumber]) => isNumber),
    cells: (row) => row,
    json: (row) => `{${row.map(field).join()}}`,
  };
}
