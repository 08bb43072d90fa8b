// Records and rows as JSON, XLSX and CSV files. Numbers are copied as text, so none is rounded.

import { type Content, exact, type ShownRecord } from "./decoding";
import { download, openSpool } from "./download";
import { count } from "./format";
import { csvCell } from "./spreadsheet";
import type { Row } from "./sql";
import { SHEET_ROWS_MAX, sheetRow, workbook, XLSX_TYPE } from "./workbook";

/** What a decoder wrote is embedded, and so is a JSON object or array that stays the same. The rest is a string. */
function embedded({ text, isJson }: Content): string {
  // In valid JSON, a line break is only ever white space.
  if (isJson && text) return text.replace(/[\r\n]/g, " ").trim();
  try {
    if (text && /^[[{][^\r\n]*[\]}]$/.test(text) && JSON.parse(text)) return text;
  } catch {
    // It is text.
  }
  return JSON.stringify(text);
}

const headersOf = ({ headers }: ShownRecord): string =>
  JSON.stringify(headers.map(({ name, text, label }) => ({ name, value: text, value_format: label })));

function jsonRecord(record: ShownRecord): string {
  const { partition, offset, timestamp } = record.stored;
  const part = (name: string, content: Content): string =>
    `"${name}":${embedded(content)}${content.label ? `,"${name}_format":${JSON.stringify(content.label)}` : ""}`;
  const position = `"partition":${partition},"offset":${offset},"timestamp":${timestamp}`;
  return `{${position},${part("key", exact(record.key))},${part("value", exact(record.value))},"headers":${headersOf(record)}}`;
}

function cells(record: ShownRecord): (string | null)[] {
  const { partition, offset, timestamp } = record.stored;
  const time = new Date(Number(timestamp)).toJSON() ?? String(timestamp);
  const headers = record.headers.length > 0 ? headersOf(record) : null;
  return [String(partition), String(offset), time, exact(record.key).text, exact(record.value).text, headers];
}

/** How items become the rows of a spreadsheet, and JSON objects. */
export interface Layout<T> {
  names: string[];
  /** The first line of a CSV file. */
  heading: string;
  /** Whether each column holds numbers. */
  numeric: boolean[];
  cells: (item: T) => Row;
  json: (item: T) => string;
}

const COLUMNS = ["partition", "offset", "timestamp", "key", "value", "headers"];

export const RECORD_LAYOUT: Layout<ShownRecord> = {
  names: COLUMNS,
  heading: COLUMNS.join(),
  numeric: [true, true],
  cells,
  json: jsonRecord,
};

interface Format {
  mediaType: string;
  head: <T>(layout: Layout<T>) => string;
  line: <T>(layout: Layout<T>, item: T, index: number) => string;
  tail: string;
  /** Turns the text into the file, unless it is the file. */
  packer?: typeof workbook;
}

const FORMATS = {
  JSON: {
    mediaType: "application/json",
    head: () => "[\n",
    line: (layout, item, index) => (index > 0 ? ",\n" : "") + layout.json(item),
    tail: "\n]\n",
  },
  XLSX: {
    mediaType: XLSX_TYPE,
    head: ({ names }) => sheetRow(names, []),
    line: (layout, item, index) => {
      if (index + 1 < SHEET_ROWS_MAX) return sheetRow(layout.cells(item), layout.numeric);
      throw new Error(`A spreadsheet holds at most ${count(SHEET_ROWS_MAX)} rows. Export them as JSON or CSV.`);
    },
    tail: "",
    packer: workbook,
  },
  CSV: {
    mediaType: "text/csv",
    // Excel needs the byte order mark to read UTF-8.
    head: ({ heading }) => `\ufeff${heading}\r\n`,
    line: ({ cells }, item) => `${cells(item).map(csvCell).join()}\r\n`,
    tail: "",
  },
} satisfies Record<string, Format>;

export type FormatName = keyof typeof FORMATS;

export interface Writer<T> {
  add: (item: T) => void;
  /** Takes what was added out of memory. Resolves to the number of items so far. */
  flush: () => Promise<number>;
}

/** Downloads what `fill` adds, and resolves to the number of items. If `fill` fails, there is no file. */
export async function exportFile<T>(
  name: string,
  formatName: FormatName,
  layout: Layout<T>,
  signal: AbortSignal,
  fill: (writer: Writer<T>) => Promise<unknown>,
): Promise<number> {
  const format: Format = FORMATS[formatName];
  const pack = format.packer?.() ?? ((text: string) => [new TextEncoder().encode(text)]);
  const [spool, lines] = [await openSpool(), [format.head(layout)]];
  let items = 0;
  const flush = async (isLast = false): Promise<number> => {
    signal.throwIfAborted();
    for (const part of pack(lines.splice(0).join(""), isLast)) await spool.write(part as Uint8Array<ArrayBuffer>);
    return items;
  };
  try {
    await fill({ add: (item) => lines.push(format.line(layout, item, items++)), flush });
    lines.push(format.tail);
    await flush(true);
    download(`${name}.${formatName.toLowerCase()}`, await spool.finish(), format.mediaType);
    return items;
  } catch (error) {
    await spool.discard();
    if ((error as Error).name !== "QuotaExceededError") throw error;
    throw new Error(
      `The browser has no room for the file after ${count(items)} rows. Free disk space, or export fewer.`,
    );
  }
}
