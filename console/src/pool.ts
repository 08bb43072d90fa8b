// The pool of workers whose jobs and SQL the console shows. Each tab has its own.

import { type Listing, type Parameters, request, withQuery } from "./api";

export const DEFAULT_POOL = "default";
const KEY = "pool";

let visible: string[] = [];
let current = DEFAULT_POOL;

/** Finds the pools that the user may see, and keeps the tab's choice if it is among them. */
export async function loadPools(): Promise<void> {
  // Without the list, the pages show what keeps them from using the default pool.
  const listing = await request<Listing<{ name: string }>>("GET", "pools?limit=1000").catch(() => undefined);
  visible = listing?.items.map(({ name }) => name) ?? [];
  current =
    [sessionStorage.getItem(KEY), DEFAULT_POOL].find((it) => it && visible.includes(it)) ?? visible[0] ?? current;
}

/** The pools to choose from, which are none if there is only the default pool. */
export function pools(): { names: string[]; current: string } {
  return { names: visible.some((name) => name !== DEFAULT_POOL) ? visible : [], current };
}

/** Loads the page again, so that nothing of the last pool stays on it. */
export function choosePool(name: string): void {
  sessionStorage.setItem(KEY, name);
  location.reload();
}

/** The parameter that sends a request to the pool. */
export function poolParameter(): Parameters {
  return { pool: current === DEFAULT_POOL ? undefined : current };
}

export function inPool(route: string, parameters: Parameters = {}): string {
  return withQuery(route, { ...parameters, ...poolParameter() });
}
