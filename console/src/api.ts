// Requests to the broker that serves the page.

import { parse, stringify } from "lossless-json";

/** An integer of up to 64 bits. Those that a `number` would round are a `bigint`. */
export type Int = number | bigint;

export type Parameters = Record<string, string | Int | boolean | null | undefined>;

export interface Listing<T> {
  items: T[];
  total: number;
}

/** A line and a column in SQL, from 1. */
export type Position = [number, number];

export class HttpError extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly position?: Position | null,
  ) {
    super(message);
  }
}

/** Whether the same request may succeed later. */
export function isTransient(error: unknown): boolean {
  return error instanceof HttpError && (error.status === 0 || error.status === 429 || error.status >= 500);
}

/** Dispatched on `window` when the broker asks for credentials. */
export const UNAUTHENTICATED = "unauthenticated";

/** A template for paths. It escapes the values. */
export function path(parts: TemplateStringsArray, ...values: string[]): string {
  return String.raw({ raw: parts }, ...values.map(encodeURIComponent));
}

export function withQuery(base: string, parameters: Parameters): string {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined && value !== null && value !== "");
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return query ? `${base}?${query}` : base;
}

function exact(text: string): Int {
  return /^-?\d+$/.test(text) && !Number.isSafeInteger(Number(text)) ? BigInt(text) : Number(text);
}

export function parseExact(json: string): unknown {
  // The browser's parser is much faster, and exact for up to 15 digits.
  return /\d{16}/.test(json) ? parse(json, null, exact) : JSON.parse(json);
}

/** Sends a request to a route below `/api/v1/`, or with a leading slash to the schema registry. Throws unless it succeeds. */
export async function send(method: string, route: string, body?: object, signal?: AbortSignal): Promise<Response> {
  const isFile = body instanceof Blob;
  const response = await fetch(route.startsWith("/") ? `..${route}` : `../api/v1/${route}`, {
    method,
    signal,
    body: isFile ? body : stringify(body),
    headers: {
      "content-type": isFile ? "application/octet-stream" : "application/json",
      "x-requested-with": "console",
    },
  }).catch(() => {
    const doubt = method === "GET" ? "" : " It may have received the request, so check before you repeat a change.";
    throw new HttpError(0, `The broker is not reachable.${doubt}`);
  });
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event(UNAUTHENTICATED));
  const text = await response.text();
  const { message, position } = (parseBody(response, text) ?? {}) as Partial<HttpError>;
  throw new HttpError(response.status, message ?? `HTTP ${response.status} ${text}`, position);
}

function parseBody(response: Response, text: string): unknown {
  return text && response.headers.get("content-type")?.includes("json") ? parseExact(text) : undefined;
}

/** Longer than the broker waits for anything. A connection can die without an error. */
const READ_TIMEOUT_MS = 60_000;

export function get<T>(route: string, signal: AbortSignal): Promise<T> {
  return request("GET", route, undefined, AbortSignal.any([signal, AbortSignal.timeout(READ_TIMEOUT_MS)]));
}

/** All items of a list, however many pages it has. */
export async function getAll<T>(route: string, parameters: Parameters, signal: AbortSignal): Promise<T[]> {
  for (const all: T[] = []; ; ) {
    const page = await get<Listing<T>>(withQuery(route, { ...parameters, offset: all.length, limit: 1000 }), signal);
    if (all.push(...page.items) >= page.total || page.items.length === 0) return all;
  }
}

export async function request<T>(method: string, route: string, body?: object, signal?: AbortSignal): Promise<T> {
  const response = await send(method, route, body, signal);
  const text = await response.text().catch(() => {
    throw new HttpError(0, "The connection has ended before the response did.");
  });
  return parseBody(response, text) as T;
}
