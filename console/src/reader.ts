// Reads the records that the record browser shows.

import { get, type HttpError, type Int, isTransient, type Parameters, path, withQuery } from "./api";
import type { Decoding, ShownRecord } from "./decoding";
import type { Filter } from "./filter";
import { type Batch, type Direction, type Log, Merge, type Place, type Range } from "./merge";
import { pause } from "./resource";

/** Records per page, and in a live tail. */
export const SHOWN = 100;
/** Values in lists are cut to so many bytes. */
const VALUE_BYTES = 2048;
/** Records that a live tail takes with one request. */
const TAIL_RECORDS = 1000;
const TAIL_PAUSE_MS = 500;

export interface Value {
  value: string | null;
  value_base64?: string;
}

/** What the broker says about a key or a value with a schema id. */
type Decoded = { [name in `${"key" | "value"}_${"json" | "format" | "error"}`]?: string };

export interface StoredRecord extends Value, Decoded {
  partition: number;
  offset: Int;
  timestamp: Int;
  key: string | null;
  key_base64?: string;
  value_bytes?: number;
  headers: ({ name: string } & Value)[];
}

export interface Page {
  records: StoredRecord[];
  cursor: string;
  end: boolean;
}

/** The offsets that can be read now. */
export interface Extent {
  ranges: Range[];
  /** The place of the time that was asked for. */
  atTime: Place;
  /** The partitions that cannot be read. */
  leaderless: number[];
  /** Reads what follows the ranges. */
  cursor: string;
}

/** The parts of the ranges on one side of a place. A partition that the place lacks is whole on both. */
export function beyond(ranges: Range[], place: Place, direction: Direction): Range[] {
  return ranges.map((range) => {
    const { partition, start, end } = range;
    const offset = place.get(partition);
    if (offset === undefined) return range;
    // biome-ignore lint/complexity/useMathMinMax: Math takes no bigint.
    const within = offset < start ? start : offset > end ? end : offset;
    return direction === "newer" ? { partition, start: within, end } : { partition, start, end: within };
  });
}

const newestFirst = ({ stored: a }: ShownRecord, { stored: b }: ShownRecord): number =>
  Number(b.timestamp) - Number(a.timestamp) || b.partition - a.partition || Number(BigInt(b.offset) - BigInt(a.offset));

/** The first records of a list, without repetitions. */
function firstDistinct(records: ShownRecord[]): ShownRecord[] {
  return [...new Map(records.map((of) => [`${of.stored.partition}-${of.stored.offset}`, of])).values()].slice(0, SHOWN);
}

/** Cuts a long value that was fetched whole, as the broker does with the others. */
function shortened(record: ShownRecord): ShownRecord {
  const { stored, value } = record;
  const whole = stored.value_json ?? stored.value;
  if (stored.value_bytes || !whole || value.text !== whole || whole.length <= VALUE_BYTES) return record;
  const cut = { ...stored, value: null, value_json: undefined, value_bytes: new Blob([whole]).size };
  return { ...record, stored: cut, value: { ...value, text: whole.slice(0, VALUE_BYTES) } };
}

export interface Selection {
  topic: string;
  partition: string | null;
  decoding: Decoding;
  filter: Filter;
}

export interface Tail {
  records: ShownRecord[];
  /** Whether records were left out between those that are shown. */
  hasSkipped: boolean;
  /** Why it is not connected at the moment. */
  interruption?: Error;
}

export class Reader implements Log {
  /** With `isWhole`, no value is cut. A filter always sees whole values. */
  constructor(
    readonly selection: Selection,
    private readonly signal: AbortSignal,
    private readonly isWhole = false,
  ) {}

  private get<T>(route: "records" | "offsets", parameters: Parameters): Promise<T> {
    return get(withQuery(path`topics/${this.selection.topic}/${route}`, parameters), this.signal);
  }

  /** The broker leaves out the text that lacks the search. All else is filtered here. */
  private fetch(parameters: Parameters): Promise<Page> {
    const { decoding, filter } = this.selection;
    const search = filter.search && decoding.automatic === "both" && { search: filter.search, binary: true };
    const truncate = this.isWhole || filter.isActive ? null : VALUE_BYTES;
    return this.get("records", { decode: decoding.automatic, truncate, ...search, ...parameters });
  }

  private matches(records: StoredRecord[]): ShownRecord[] {
    const { decoding, filter } = this.selection;
    const found = records.map((stored) => decoding.record(stored)).filter((record) => filter.passes(record));
    return this.isWhole ? found : found.map(shortened);
  }

  async extent(time?: string | null): Promise<Extent> {
    type Readable = { partition: number; start: Int; end: Int; at_time?: Int };
    const parameters = { partition: this.selection.partition, time };
    const { partitions, ...rest } = await this.get<Extent & { partitions: Readable[] }>("offsets", parameters);
    return {
      ...rest,
      ranges: partitions.map(({ partition, start, end }) => ({ partition, start: BigInt(start), end: BigInt(end) })),
      atTime: new Map(partitions.map((of) => [of.partition, BigInt(of.at_time ?? of.start)])),
    };
  }

  async read({ partition, start, end }: Range, limit: number): Promise<Batch> {
    const page = await this.fetch({ partition, offset: start, until: end, limit });
    // The cursor of one partition ends with its next offset.
    const next = BigInt(page.cursor.slice(page.cursor.lastIndexOf("-") + 1));
    if (next < start || (page.end && next < end)) {
      throw new Error(`Partition ${partition} has fewer records than a moment ago. Choose Show to read it again.`);
    }
    const last = page.records.at(-1);
    return {
      matches: this.matches(page.records),
      returned: page.records.length,
      lastTime: last && Number(last.timestamp),
      next: next < end ? next : end,
    };
  }

  async timeOf({ partition, start, end }: Range): Promise<number | undefined> {
    const parameters = { partition, offset: start, until: end, limit: 1, truncate: 0 };
    const [first] = (await this.get<Page>("records", parameters)).records;
    return first && Number(first.timestamp);
  }

  /** Reads a record again, for its whole value. */
  async whole({ partition, offset }: StoredRecord): Promise<ShownRecord> {
    const { decoding } = this.selection;
    const parameters = { partition, offset, until: BigInt(offset) + 1n, decode: decoding.automatic };
    const [stored] = (await this.get<Page>("records", parameters)).records;
    if (stored?.offset !== offset) throw new Error("The record has been deleted.");
    return decoding.record(stored);
  }

  /** Follows the topic until the signal aborts, and meanwhile looks for the last matches before that. */
  async tail({ ranges, cursor }: Extent, show: (tail: Tail) => void): Promise<void> {
    let tail: Tail = { records: [], hasSkipped: false };
    const earlier: ShownRecord[] = [];
    let arrived: ShownRecord[] = [];
    // What arrives goes on top whatever its time, or a record with an old timestamp would never show.
    const add = (records: ShownRecord[], change: Partial<Tail> = {}): void => {
      arrived = firstDistinct([...records.sort(newestFirst), ...arrived]);
      tail = { ...tail, records: firstDistinct([...arrived, ...earlier]), ...change };
      show(tail);
    };
    const patiently = async (work: () => Promise<void>): Promise<void> => {
      for (;;) {
        try {
          return await work();
        } catch (error) {
          if (this.signal.aborted || !isTransient(error)) throw error;
          add([], { interruption: error as Error });
          await pause(2 * TAIL_PAUSE_MS);
        }
      }
    };
    const history = new Merge(this, ranges, "older", SHOWN);
    const lookBack = async (): Promise<void> => {
      await history.next(
        SHOWN - earlier.length,
        (record) => earlier.push(record),
        () => earlier[0] && add([]),
      );
      add([]);
    };
    let position: Parameters = { cursor };
    const step = async (): Promise<void> => {
      const wait = tail.interruption ? 0 : 10_000;
      const page = await this.fetch({ ...position, limit: TAIL_RECORDS, wait }).catch((error: HttpError) => {
        // Retention has deleted the next records.
        if (error.status !== 410) throw error;
      });
      // A tail that falls behind skips ahead, which bounds the load on the broker.
      const isBehind = !page || (!page.end && page.records.length === TAIL_RECORDS);
      const ahead = { partition: this.selection.partition, offset: -Math.ceil(SHOWN / Math.max(1, ranges.length)) };
      position = isBehind ? ahead : { cursor: page.cursor };
      add(this.matches(page?.records ?? []), { hasSkipped: tail.hasSkipped || isBehind, interruption: undefined });
      await pause(TAIL_PAUSE_MS);
    };
    const follow = async (): Promise<never> => {
      for (;;) await patiently(step);
    };
    await Promise.all([patiently(lookBack), follow()]);
  }
}
