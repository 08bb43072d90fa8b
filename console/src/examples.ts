// Example statements, written for a topic of this cluster.

import { type CatalogTable, TOPICS } from "./catalog";
import { quoted, rowsOf } from "./sql";

/** Each table that is tried costs a query. */
const TRIED_MAX = 8;

/** Names as SQL. */
interface Names {
  table: string;
  /** A column to group by. */
  column: string;
  /** For a job's result. */
  result: string;
}

export const EXAMPLES: Record<string, (names: Names) => string> = {
  "Latest records": ({ table }) => `SELECT *\nFROM ${table}\nORDER BY _timestamp DESC\nLIMIT 20;`,
  "Count by a column": ({ table, column }) =>
    `SELECT ${column}, COUNT(*) AS records\nFROM ${table}\nGROUP BY ${column}\nORDER BY records DESC\nLIMIT 20;`,
  "Records per minute": ({ table }) =>
    `SELECT date_trunc('minute', _timestamp) AS started, COUNT(*) AS records\nFROM ${table}\nGROUP BY 1\nORDER BY 1 DESC\nLIMIT 60;`,
  "A job that keeps totals": ({ table, column, result }) =>
    `-- This deploys a job, which creates the topic and keeps it current.\nCREATE TABLE ${result} AS\nSELECT ${column}, COUNT(*) AS records\nFROM ${table}\nGROUP BY ${column};`,
  "A stream of generated rows": () =>
    `-- It runs until you cancel it.\nCREATE TABLE dice (pips INT) WITH (\n  'connector' = 'datagen', 'rows-per-second' = '2',\n  'fields.pips.min' = '1', 'fields.pips.max' = '6'\n);\nSELECT pips, COUNT(*) AS throws FROM dice GROUP BY pips;`,
};

/** Prefers a topic to a table of `CREATE TABLE`, and one with records to an empty one. */
export async function tableWithRows(tables: CatalogTable[]): Promise<CatalogTable | undefined> {
  const own = tables.filter(({ name, path }) => path.length === 1 && !name.startsWith("_"));
  const candidates = [TOPICS, "public"].flatMap((wanted) => own.filter(({ schema }) => schema === wanted));
  for (const table of candidates.slice(0, TRIED_MAX)) {
    const rows = await rowsOf(`SELECT _offset FROM ${TOPICS}.${quoted(table.name)} LIMIT 1`).catch(() => []);
    if (rows.length > 0) return table;
  }
  return candidates[0];
}

/** Without a topic, the names are made up. */
export async function namesFor(
  topic: CatalogTable | undefined,
  identifier: (...parts: string[]) => string,
): Promise<Names> {
  const columns = (await topic?.columns().catch(() => [])) ?? [{ name: "product", type: "STRING" }];
  const own = columns.filter(({ name }) => !name.startsWith("_"));
  const texts = own.filter(({ type }) => type.startsWith("STRING"));
  const column =
    texts.find(({ name }) => !/(^|_)id$/i.test(name)) ??
    texts[0] ??
    own.find(({ type }) => /INT\b/.test(type) && !type.includes("<"));
  return {
    table: identifier(...(topic?.path ?? ["orders"])),
    column: identifier(column?.name ?? (topic?.schema === TOPICS ? "_key" : "_partition")),
    result: identifier(`${topic?.name ?? "orders"}_totals`),
  };
}
