// Numbers and times as text.

import type { Int } from "./api";

const UNKNOWN = "–";

export function count(value: Int | null | undefined): string {
  return value?.toLocaleString("en-US") ?? UNKNOWN;
}

/** A number and a noun, which gets an s in the plural. */
export function counted(value: Int, noun: string): string {
  return `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;
}

export function rate(value: number | null | undefined): string {
  return value?.toLocaleString("en-US", { maximumFractionDigits: value < 10 ? 1 : 0 }) ?? UNKNOWN;
}

export function percent(share: number): string {
  return `${Math.round(100 * share)}%`;
}

/** A length of time, in the largest unit of which it has at least two. */
export function duration(milliseconds: number): string {
  const units = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000 };
  const found = Object.entries(units).find(([, length]) => milliseconds >= 2 * length);
  return found ? counted(Math.round(milliseconds / found[1]), found[0]) : `${count(Math.round(milliseconds))} ms`;
}

export function hex(bytes: Uint8Array, separator = ""): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(separator);
}

export function size(bytes: Int | null | undefined): string {
  if (bytes === null || bytes === undefined) return UNKNOWN;
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(Math.max(1, Number(bytes))) / 10);
  return `${(Number(bytes) / 1024 ** power).toFixed(power ? 1 : 0)} ${units[power]}`;
}

/** Local time, in the format of a `datetime-local` input. A timestamp that is no date stays a number. */
export function inputTime(milliseconds: Int): string {
  const date = new Date(Number(milliseconds));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000);
  return milliseconds < 0 || Number.isNaN(local.getTime()) ? String(milliseconds) : local.toISOString().slice(0, -1);
}

export function time(milliseconds: Int): string {
  return inputTime(milliseconds).replace("T", " ");
}

/** The local time of day, to the second. */
export function clock(milliseconds: number): string {
  return inputTime(milliseconds).slice(11, 19);
}
