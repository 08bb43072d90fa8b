// Which records the browser shows: those that contain a text, and for which an expression in CEL is true.

import { Environment } from "@marcbachmann/cel-js";
import { parse } from "lossless-json";
import { bytesOf, type Content, type ShownRecord } from "./decoding";

/** CEL interprets its syntax tree, so it runs under the content security policy. */
function compile(expression: string): (variables: object) => unknown {
  const program = new Environment({ homogeneousAggregateLiterals: false })
    .registerVariable("key", "dyn")
    .registerVariable("value", "dyn")
    .registerVariable("headers", "map")
    .registerVariable("partition", "int")
    .registerVariable("offset", "int")
    .registerVariable("timestamp", "google.protobuf.Timestamp")
    .parse(expression);
  const { error, type } = program.check();
  if (error) throw error;
  if (type !== "bool" && type !== "dyn") throw new Error(`its result is of type ${type}, and must be true or false`);
  return program;
}

/** The first line; the others point into the expression. */
const causeOf = (error: unknown): string => (error as Error).message.split("\n")[0] ?? "";

/** A JSON object or array, or what a decoder wrote, with exact integers. Anything else is a string. */
function variable({ text, isJson }: Content): unknown {
  if (text === null || !(isJson || /^\s*[[{]/.test(text))) return text;
  try {
    return parse(text, null, {
      parseNumber: (number) => (/^-?\d+$/.test(number) ? BigInt(number) : Number(number)),
      onDuplicateKey: ({ newValue }) => newValue,
    });
  } catch {
    return text;
  }
}

export class Filter {
  private readonly program?: (variables: object) => unknown;
  /** Whether a record was left out that might match, because it could not be decoded. */
  hasUndecoded = false;
  /** Why the expression failed for a record, the first time that it did. */
  failure?: string;

  /** Throws if the expression is invalid. */
  constructor(
    readonly search: string | null,
    expression: string | null,
  ) {
    try {
      if (expression?.trim()) this.program = compile(expression);
    } catch (error) {
      throw new Error(`The filter is invalid: ${causeOf(error)}`);
    }
  }

  get isActive(): boolean {
    return Boolean(this.search || this.program);
  }

  passes(record: ShownRecord): boolean {
    if (this.contains(record) && this.satisfies(record)) return true;
    if (record.key.error || record.value.error) this.hasUndecoded = true;
    return false;
  }

  private contains({ stored, key, value, headers }: ShownRecord): boolean {
    const { search } = this;
    if (!search) return true;
    const texts = [key.text, value.text, stored.key, stored.value, ...headers.flatMap((of) => [of.name, of.text])];
    // Data that is shown in hexadecimal can hold text too.
    const binary = [stored.key_base64, stored.value_base64].filter((_, index) => [key, value][index]?.label === "hex");
    return (
      texts.some((text) => text?.includes(search)) ||
      binary.some((base64) => base64 && new TextDecoder().decode(bytesOf(base64)).includes(search))
    );
  }

  private satisfies({ stored, key, value, headers }: ShownRecord): boolean {
    if (!this.program) return true;
    try {
      const result = this.program({
        key: variable(key),
        value: variable(value),
        headers: new Map(headers.map((of) => [of.name, of.text])),
        partition: BigInt(stored.partition),
        offset: BigInt(stored.offset),
        timestamp: new Date(Number(stored.timestamp)),
      });
      if (typeof result !== "boolean") throw new Error("its result is neither true nor false");
      return result;
    } catch (error) {
      this.failure ??= causeOf(error);
      return false;
    }
  }
}
