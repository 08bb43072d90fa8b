// Reads the partitions of a topic as one list in the order of time, in either direction. Within a partition, the offsets decide.

import type { ShownRecord } from "./decoding";

/** Offsets or records in the first read of a partition. Each further read takes four times as many. */
const WINDOW_MIN = 8;
const WINDOW_MAX = 1 << 22;
/** Records in one response, and in those of all partitions, which wait in memory. */
const BATCH_MAX = 2000;
const BATCHES_MAX = 20_000;
/** Partitions that are read at once. */
const CONCURRENCY = 4;

export interface Range {
  partition: number;
  start: bigint;
  /** Exclusive. */
  end: bigint;
}

/** A place between the records of a topic: for each partition, the first offset after it. */
export type Place = Map<number, bigint>;

export type Direction = "older" | "newer";

export interface Batch {
  /** Oldest first. */
  matches: ShownRecord[];
  /** How many records the broker has returned, and the time of the last. */
  returned: number;
  lastTime?: number;
  /** The first offset that was not read. */
  next: bigint;
}

export interface Log {
  /** Reads from the start of a range, with one request. */
  read(range: Range, limit: number): Promise<Batch>;
  /** The time of the first record in a range, if it has one. */
  timeOf(range: Range): Promise<number | undefined>;
}

/** The range is what has not been read. */
interface Lane extends Range {
  window: number;
  /** The time up to which it has been read. Its unread records are taken to lie beyond that. */
  horizon: number;
  /** Matches that wait for the other partitions. The next is the last. */
  found: ShownRecord[];
}

/** The time of the next match, or the nearest that it can be. */
const timeOf = (lane: Lane): number => Number(lane.found.at(-1)?.stored.timestamp ?? lane.horizon);
const hasMore = (lane: Lane): boolean => lane.found.length > 0 || lane.end > lane.start;
const offsetOf = (record: ShownRecord): bigint => BigInt(record.stored.offset);

export class Merge {
  private readonly all: Lane[];
  /** Those that have more, with the next first. */
  private queue: Lane[] = [];
  private readonly sign: number;
  private readonly batch: number;
  /** Offsets of all partitions. */
  readonly total: bigint;

  /** `expected` is about the number of matches that will be taken. */
  constructor(
    private readonly log: Log,
    ranges: Range[],
    direction: Direction,
    expected: number,
  ) {
    const filled = Math.max(1, ranges.filter((range) => range.end > range.start).length);
    const window = Math.min(BATCH_MAX, Math.max(WINDOW_MIN, Math.ceil((1.5 * expected) / filled)));
    this.sign = direction === "newer" ? 1 : -1;
    this.batch = Math.max(WINDOW_MIN, Math.min(BATCH_MAX, Math.floor(BATCHES_MAX / filled)));
    this.all = ranges.map((range) => ({ ...range, window, horizon: -this.sign * Number.MAX_SAFE_INTEGER, found: [] }));
    this.total = this.left;
    this.sort();
  }

  /** Offsets that have not been read. */
  get left(): bigint {
    return this.all.reduce((sum, lane) => sum + lane.end - lane.start, 0n);
  }

  /** The place behind the matches that were taken, and before all others. */
  get place(): Place {
    const of = ({ found, start, end }: Lane): bigint => {
      const next = found.at(-1);
      if (this.sign > 0) return next ? offsetOf(next) : start;
      return next ? offsetOf(next) + 1n : end;
    };
    return new Map(this.all.map((lane) => [lane.partition, of(lane)]));
  }

  /** Passes up to `count` further matches to `take`. `progress` is awaited before each wait for the broker. */
  async next(count: number, take: (record: ShownRecord) => void, progress?: () => unknown): Promise<void> {
    for (let wanted = count, first = this.queue[0]; wanted > 0 && first; first = this.queue[0]) {
      const record = first.found.pop();
      if (record) {
        take(record);
        wanted--;
        this.requeue(first);
      } else {
        await progress?.();
        const empty = this.queue.slice(0, CONCURRENCY).filter((lane) => lane.found.length === 0);
        await Promise.all(
          empty.map((lane) => (this.sign > 0 ? this.readNewer(lane, wanted) : this.readOlder(lane, wanted))),
        );
        this.sort();
      }
    }
  }

  /** Records of the same time are in the order of their partitions, so that both directions give the same list. */
  private compare(a: Lane, b: Lane): number {
    return this.sign * (timeOf(a) - timeOf(b) || a.partition - b.partition);
  }

  private sort(): void {
    this.queue = this.all.filter(hasMore).sort((a, b) => this.compare(a, b));
  }

  private requeue(first: Lane): void {
    this.queue.shift();
    if (!hasMore(first)) return;
    const at = this.queue.findIndex((other) => this.compare(first, other) < 0);
    this.queue.splice(at < 0 ? this.queue.length : at, 0, first);
  }

  /** Only `wanted` matches are kept. */
  private async readNewer(lane: Lane, wanted: number): Promise<void> {
    const { matches, lastTime, next } = await this.log.read(lane, Math.min(lane.window, this.batch));
    const [dropped] = matches.splice(Math.min(wanted, matches.length));
    const start = dropped ? offsetOf(dropped) : next;
    const time = dropped ? Number(dropped.stored.timestamp) : (lastTime ?? (await this.boundOf({ ...lane, start })));
    const window = Math.min(4 * lane.window, WINDOW_MAX);
    Object.assign(lane, { start, window, horizon: time ?? lane.horizon, found: matches.reverse() });
  }

  /** A partition can only be read forward, so this reads a window before the last, and keeps its last `wanted` matches. */
  private async readOlder(lane: Lane, wanted: number): Promise<void> {
    const earliest = lane.end - BigInt(lane.window);
    const range = { ...lane, start: earliest > lane.start ? earliest : lane.start };
    const found: ShownRecord[] = [];
    let [end, returned] = [range.start, 0];
    for (let start = range.start; start < range.end; ) {
      const batch = await this.log.read({ ...range, start }, BATCH_MAX);
      found.push(...batch.matches);
      const dropped = found.splice(0, found.length - Math.min(wanted, this.batch)).at(-1);
      if (dropped) end = offsetOf(dropped) + 1n;
      [start, returned] = [batch.next, returned + batch.returned];
    }
    const time = found[0]
      ? Number(found[0].stored.timestamp)
      : end > lane.start
        ? await this.boundOf(range)
        : undefined;
    // Gaps, views and the broker's search leave few records in a window.
    const window = returned < this.batch ? Math.min(4 * lane.window, WINDOW_MAX) : lane.window;
    Object.assign(lane, { end, window, horizon: time ?? lane.horizon, found });
  }

  /** Lets the other partitions go on, while this one has no match. */
  private async boundOf(range: Range): Promise<number | undefined> {
    return this.queue.length > 1 && range.end > range.start ? this.log.timeOf(range) : undefined;
  }
}
