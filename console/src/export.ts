// Records as JSON and CSV files. Numbers are copied as text, so none is rounded.

import type { Content, ShownRecord } from "./decoding/record";

/** A JSON object or array, or what a decoder wrote, is embedded. Anything else is a string. */
function embedded({ text, isJson }: Content): string {
  try {
    const parsed: unknown = JSON.parse(text ?? "");
    // In valid JSON, a line break is only ever white space.
    if (text && (isJson || (typeof parsed === "object" && parsed !== null))) return text.replace(/[\r\n]/g, " ").trim();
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

/** Whether the text is a number whose digits a spreadsheet keeps. */
function isExactInSpreadsheet(text: string): boolean {
  return /^-?(0|[1-9]\d*)(\.\d+)?$/.test(text) && text.replace(/\D/g, "").length <= 15;
}

/**
 * Whether a value of a numeric column is exported as a number. A spreadsheet's sums skip text, so a fraction is one even
 * if it loses its sixteenth digit. A long integer is not, because it may be an id.
 */
export function isNumberInSpreadsheet(text: string): boolean {
  const isFraction = /^-?\d+(\.\d+(e[+-]?\d+)?|e[+-]?\d+)$/i.test(text) && Number.isFinite(Number(text));
  return isFraction || isExactInSpreadsheet(text);
}

/** A cell that a spreadsheet would run as a formula, or change as a number, gets an apostrophe, which makes it text. */
export function csvCell(text: string | null): string {
  if (text === null) return "";
  const trimmed = text.trim();
  const isNumber = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(trimmed);
  const needsMark = isNumber ? !isExactInSpreadsheet(trimmed) : /^[=+\-@]/.test(trimmed);
  // Where the list separator is a semicolon, Excel begins a cell after each one, and after each line break.
  const marked = text.replaceAll('"', '""').replace(/[;\r\n](?=[ \t"]*[=+\-@])/g, "$&'");
  return `"${needsMark ? "'" : ""}${marked}"`;
}

function csvRecord(record: ShownRecord): string {
  const { partition, offset, timestamp } = record.stored;
  const time = new Date(Number(timestamp)).toJSON() ?? String(timestamp);
  const headers = record.headers.length > 0 ? headersOf(record) : null;
  return [String(partition), String(offset), time, record.key.text, record.value.text, headers].map(csvCell).join();
}

interface Format {
  mediaType: string;
  head: string;
  line: (record: ShownRecord) => string;
  separator: string;
  tail: string;
}

export const FORMATS = {
  JSON: { mediaType: "application/json", head: "[\n", line: jsonRecord, separator: ",\n", tail: "\n]\n" },
  // Excel needs the byte order mark to read UTF-8.
  CSV: {
    mediaType: "text/csv",
    head: "\ufeffpartition,offset,timestamp,key,value,headers\r\n",
    line: csvRecord,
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
    const { head, tail, mediaType } = this.format;
    download(name, [head, ...this.parts, tail], mediaType);
  }
}
