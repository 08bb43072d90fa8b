// Sorts and exports the result of a query. Values are text throughout, so none is rounded.

import { download } from "./export";
import { csvCell, isNumberInSpreadsheet } from "./spreadsheet";
import type { Result, Row } from "./sql";
import { workbook, XLSX_TYPE } from "./workbook";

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

/** `sort` is the index of a column, with `-` before it for descending order. NULL comes last. */
export function sortedRows({ columns, rows }: Result, sort: string | null): Row[] {
  if (sort === null) return rows;
  const [column, sign] = [Math.abs(Number(sort)), sort.startsWith("-") ? -1 : 1];
  const order = columns[column]?.[1] ? compareNumbers : compare;
  return rows.toSorted((left, right) => {
    const [a, b] = [left[column] ?? null, right[column] ?? null];
    return a === null || b === null ? compare(a === null, b === null) : sign * order(a, b);
  });
}

function csv({ columns, rows }: Result): string {
  const cell = (text: string | null, column: number): string =>
    columns[column]?.[1] && isNumberInSpreadsheet(text ?? "") ? `"${text}"` : csvCell(text);
  const cells = [columns.map(([name]) => csvCell(name)), ...rows.map((row) => row.map(cell))];
  const lines = cells.map((row) => `${row.join()}\r\n`);
  return `\ufeff${lines.join("")}`;
}

/** An array of objects. A column whose name is taken gets underscores after it. */
function json({ columns, rows }: Result): string {
  const names: string[] = [];
  for (let [name] of columns) {
    while (names.includes(name)) name += "_";
    names.push(name);
  }
  const field = (text: string | null, column: number): string => {
    const isNumber = columns[column]?.[1] && JSON_NUMBER.test(text ?? "");
    return `${JSON.stringify(names[column])}:${isNumber ? text : JSON.stringify(text)}`;
  };
  return `[\n${rows.map((row) => `{${row.map(field).join()}}`).join(",\n")}\n]\n`;
}

/** The file's media type and content, by the extension of its name. */
export const RESULT_FORMATS = {
  XLSX: [XLSX_TYPE, workbook],
  CSV: ["text/csv", csv],
  JSON: ["application/json", json],
} satisfies Record<string, [string, (result: Result) => BlobPart]>;

export function exportResult(result: Result, format: keyof typeof RESULT_FORMATS): void {
  const [mediaType, write] = RESULT_FORMATS[format];
  download(`result.${format.toLowerCase()}`, [write(result)], mediaType);
}
