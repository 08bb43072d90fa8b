// Records as JSON, XLSX and CSV files. Numbers are copied as text, so none is rounded.

import type { Content, ShownRecord } from "./decoding/record";
import { csvCell } from "./spreadsheet";
import { sheetRow, workbookOf, XLSX_TYPE } from "./workbook";

/** What a decoder wrote is embedded, and so is a JSON object or array that stays the same. The rest is a string. */
function embedded({ text, isJson }: Content): string {
  try {
    const parsed: unknown = JSON.parse(text ?? "");
    // In valid JSON, a line break is only ever white space.
    const line = text?.replace(/[\r\n]/g, " ").trim();
    if (line && (isJson || (line === text && typeof parsed === "object" && parsed !== null))) return line;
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
  return `{${position},${part("key", record.key)},${part("value", record.value)},"headers":${headersOf(record)}}`;
}

const COLUMNS = ["partition", "offset", "timestamp", "key", "value", "headers"];

function cells(record: ShownRecord): (string | null)[] {
  const { partition, offset, timestamp } = record.stored;
  const time = new Date(Number(timestamp)).toJSON() ?? String(timestamp);
  const headers = record.headers.length > 0 ? headersOf(record) : null;
  return [String(partition), String(offset), time, record.key.text, record.value.text, headers];
}

interface Format {
  mediaType: string;
  head: string;
  line: (record: ShownRecord) => string;
  separator: string;
  tail: string;
  /** Turns the text into the file, unless it is the file. */
  pack?: (text: string) => BlobPart;
}

export const FORMATS = {
  JSON: { mediaType: "application/json", head: "[\n", line: jsonRecord, separator: ",\n", tail: "\n]\n" },
  XLSX: {
    mediaType: XLSX_TYPE,
    head: sheetRow(COLUMNS, []),
    line: (record: ShownRecord): string => sheetRow(cells(record), [true, true]),
    separator: "",
    tail: "",
    pack: workbookOf,
  },
  // Excel needs the byte order mark to read UTF-8.
  CSV: {
    mediaType: "text/csv",
    head: `\ufeff${COLUMNS.join()}\r\n`,
    line: (record: ShownRecord): string => cells(record).map(csvCell).join(),
    separator: "\r\n",
    tail: "\r\n",
  },
} satisfies Record<string, Format>;

export function download(name: string, parts: BlobPart[], type: string): void {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** The file is made in the browser's memory. */
const CHARACTERS_MAX = 100_000_000;

export class Export {
  private readonly parts: string[] = [];
  private characters = 0;

  constructor(private readonly format: Format) {}

  add(record: ShownRecord): void {
    const line = (this.parts.length > 0 ? this.format.separator : "") + this.format.line(record);
    this.characters += line.length;
    if (this.characters > CHARACTERS_MAX) {
      throw new Error(
        `The file would exceed 100 million characters after ${this.parts.length} records. Export fewer, or use thalweg consume.`,
      );
    }
    this.parts.push(line);
  }

  download(name: string): void {
    const { head, tail, mediaType, pack } = this.format;
    const parts = [head, ...this.parts, tail];
    download(name, pack ? [pack(parts.join(""))] : parts, mediaType);
  }
}
