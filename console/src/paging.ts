// The records that a URL selects, and the URLs of the pages before and after them.

import type { Parameters } from "./api";
import { Decoding } from "./decoding";
import { Filter } from "./filter";
import type { Direction, Place, Range } from "./merge";
import { beyond, type Extent, type Reader, type Selection } from "./reader";

/** Throws if the filter is invalid. */
export function selectionOf(topic: string, query: URLSearchParams): Selection {
  return {
    topic,
    partition: query.get("partition"),
    decoding: new Decoding({ key: query.get("key"), value: query.get("value") }),
    filter: new Filter(query.get("search"), query.get("filter")),
  };
}

/** Whether the list starts with the newest record. All others start with their oldest. */
export const isNewestFirst = (query: URLSearchParams): boolean =>
  !["oldest", "time", "offset"].includes(query.get("from") ?? "");

/** The topic's offsets, and the place at which the user has chosen to start. */
export async function startOf(reader: Reader, query: URLSearchParams): Promise<{ extent: Extent; start: Place }> {
  const [from, at] = [query.get("from"), query.get("at")];
  if (from === "offset" && !/^\d+$/.test(at ?? "")) throw new Error("The offset in the address is not a number.");
  const extent = await reader.extent(from === "time" ? at : null);
  const offset = ({ start, end }: Range): bigint =>
    from === "offset" ? BigInt(at ?? 0) : from === "oldest" ? start : end;
  return {
    extent,
    start: from === "time" ? extent.atTime : new Map(extent.ranges.map((of) => [of.partition, offset(of)])),
  };
}

/** Where the page of a URL begins, and in which direction it is read. `older=0-17.1-40` ends before those offsets. */
export function pageOf(query: URLSearchParams, start: Place): { origin: Place; direction: Direction } {
  for (const direction of ["older", "newer"] as const) {
    const pairs = query.get(direction)?.matchAll(/(\d+)-(\d+)/g);
    if (pairs)
      return { origin: new Map([...pairs].map(([, of, offset = ""]) => [Number(of), BigInt(offset)])), direction };
  }
  return { origin: start, direction: isNewestFirst(query) ? "older" : "newer" };
}

/** The parameters of the page on one side of a place, unless there are no offsets. */
export function pageBeyond(ranges: Range[], place: Place, direction: Direction): Parameters | undefined {
  if (beyond(ranges, place, direction).every(({ start, end }) => start === end)) return undefined;
  return { older: null, newer: null, [direction]: [...place].map((pair) => pair.join("-")).join(".") };
}
