// Keys and values as the console shows, searches and exports them. The broker decodes those with a schema.

import { hex } from "./format";
import type { StoredRecord } from "./reader";

export interface Content {
  text: string | null;
  /** How the bytes were turned into text, unless they are text. */
  label?: string;
  /** Whether the text is JSON that a decoder wrote. */
  isJson?: boolean;
  /** Why it is not decoded, although it starts with a schema id. */
  error?: string;
  /** The stored bytes in Base64, if the text lacks some of them. */
  whole?: string;
}

export interface ShownRecord {
  stored: StoredRecord;
  key: Content;
  value: Content;
  headers: ({ name: string } & Content)[];
}

export function bytesOf(base64: string): Uint8Array {
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

const asHex = (bytes: Uint8Array): Content => ({ text: hex(bytes, " "), label: "hex" });

/** A form that has all the bytes, for exports. */
export const exact = (content: Content): Content => (content.whole ? asHex(bytesOf(content.whole)) : content);

/** A big-endian number, as Kafka's serializers write it. Data of another length is shown in hexadecimal. */
function numeric(label: string, length: number, read: (view: DataView) => number | bigint) {
  return (bytes: Uint8Array): Content => {
    if (bytes.length !== length) return asHex(bytes);
    const number = read(new DataView(bytes.buffer, bytes.byteOffset));
    return { text: Object.is(number, -0) ? "-0" : String(number), label, isJson: Number.isFinite(Number(number)) };
  };
}

const DECODERS = new Map<string, (bytes: Uint8Array) => Content>([
  ["Text", (bytes) => ({ text: new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes) })],
  ["Hex", asHex],
  ["Base64", (bytes) => ({ text: btoa(Array.from(bytes, (it) => String.fromCharCode(it)).join("")), label: "Base64" })],
  ["Int32", numeric("Int32", 4, (view) => view.getInt32(0))],
  ["Int64", numeric("Int64", 8, (view) => view.getBigInt64(0))],
  ["Double", numeric("Double", 8, (view) => view.getFloat64(0))],
  [
    "UUID",
    (bytes) =>
      bytes.length === 16
        ? { text: hex(bytes).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"), label: "UUID" }
        : asHex(bytes),
  ],
]);

/** The decoders that can be chosen in place of the automatic one. */
export const DECODER_NAMES = [...DECODERS.keys()];

export class Decoding {
  /** Each name is one of `DECODER_NAMES`, or else the choice is automatic. */
  constructor(private readonly chosen: { key: string | null; value: string | null }) {}

  /** The parts whose decoder is automatic, as the broker's `decode` takes them. */
  get automatic(): "key" | "value" | "both" | undefined {
    const parts = (["key", "value"] as const).filter((part) => !DECODERS.has(this.chosen[part] ?? ""));
    return parts.length === 2 ? "both" : parts[0];
  }

  record(stored: StoredRecord): ShownRecord {
    const headers = stored.headers.map(({ name, value, value_base64 }) => ({
      name,
      ...(value_base64 ? asHex(bytesOf(value_base64)) : { text: value }),
    }));
    return { stored, key: this.content(stored, "key"), value: this.content(stored, "value"), headers };
  }

  /** Automatically, data is decoded by its schema, or else is text, or else is shown in hexadecimal. */
  private content(stored: StoredRecord, part: "key" | "value"): Content {
    const [text, base64, json] = [stored[part], stored[`${part}_base64`], stored[`${part}_json`]];
    if (json !== undefined) return { text: json, label: stored[`${part}_format`], isJson: true, whole: base64 };
    const [decoder, error] = [DECODERS.get(this.chosen[part] ?? ""), stored[`${part}_error`]];
    if (!base64 && (text === null || !(decoder || text.startsWith("\0")))) return { text, error };
    const content = (decoder ?? asHex)(base64 ? bytesOf(base64) : new TextEncoder().encode(text ?? ""));
    // The decoder for text has no label, and replaces what is not UTF-8.
    return { ...content, error, whole: content.label ? undefined : base64 };
  }
}
