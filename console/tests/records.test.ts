// Searching, filtering, decoding, exporting and deleting records.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { strFromU8, unzipSync } from "fflate";
import { exportFrom, startCluster, visit } from "./cluster.js";

const cluster = await startCluster(1);
const { post } = cluster;
const { page, open, see, click, shows } = await visit(cluster);

const [KEYS, VALUES] = ["summary > :nth-child(4)", "summary > :nth-child(5)"];
const START = Date.UTC(2020, 0, 1);
const ORDERS = 3000;

const create = (name: string, partitions = 1): Promise<string> =>
  post("topics", { name, partitions, configs: { "retention.ms": -1 } });

/** The keys of the orders that pass a test, newest first. */
const orders = (passes: (n: number) => boolean): string[] =>
  Array.from({ length: ORDERS }, (_, index) => ORDERS - 1 - index)
    .filter(passes)
    .map((n) => `o${n}`);

async function enter(label: string, text: string): Promise<void> {
  await page.getByLabel(label).fill(text);
  await page.keyboard.press("Enter");
}

async function exported(format: string, limit?: number): Promise<string> {
  const file = readFileSync(await exportFrom(page, format, limit));
  return format === "XLSX" ? strFromU8(unzipSync(file)["xl/sheet.xml"]) : file.toString();
}

test("a search sees decoded values, newest first across partitions of unequal rates", async () => {
  const state = { type: "enum", name: "State", symbols: ["NEW", "REFUNDED"] };
  const fields = Object.entries({ cents: "long", state }).map(([name, type]) => ({ name, type }));
  await cluster.send("POST", "/subjects/orders-value/versions", {
    schema: JSON.stringify({ type: "record", name: "Order", fields }),
  });
  await create("orders", 3);
  // Partition 1 is slow, and partition 2 has only old records.
  const records = Array.from({ length: ORDERS }, (_, n) => ({
    key: `o${n}`,
    value: { cents: 700_000 + n, state: n % 13 === 0 ? "REFUNDED" : "NEW" },
    partition: n < 200 ? 2 : n % 20 === 0 ? 1 : 0,
    timestamp: START + 1000 * n,
    headers: [{ name: "shop", value: n % 2 ? "odd" : "even" }],
  }));
  await post("topics/orders/records?value_schema=topic", records);
  await open("topics/orders");
  await enter("Search records", "REFUNDED");
  const refunded = orders((n) => n % 13 === 0);
  await shows(KEYS, refunded.slice(0, 100));
  assert.equal(await page.getByLabel("Start at").inputValue(), "newest");
  await click("Older records");
  await shows(KEYS, refunded.slice(100, 200));
  await click("Older records");
  await shows(KEYS, refunded.slice(200));
  await page.getByRole("button", { name: "Older records" }).waitFor({ state: "hidden" });

  await enter("Search records", "700007");
  await shows(KEYS, ["o7"]);
  await enter("Search records", "Avro");
  await see("No records");
});

test("reading forward with a search continues without a gap or a repetition", async () => {
  await open("topics/orders?from=oldest&search=REFUNDED");
  const refunded = orders((n) => n % 13 === 0).reverse();
  for (const first of [0, 100, 200]) {
    if (first > 0) await click("Newer records");
    await shows(KEYS, refunded.slice(first, first + 100));
  }
});

test("an expression filters by exact numbers, headers and time, and says when it fails", async () => {
  await open("topics/orders");
  await click("Options");
  await enter("Filter expression", 'value.state == "REFUNDED" && value.cents > 702900 && headers.shop == "odd"');
  await shows(
    KEYS,
    orders((n) => n % 13 === 0 && n > 2900 && n % 2 === 1),
  );
  await enter("Filter expression", 'timestamp < timestamp("2020-01-01T00:00:03Z") && offset > 0');
  await shows(KEYS, ["o2", "o1"]);
  await enter("Filter expression", "value.cents >");
  await see("The filter is invalid: Unexpected token");
  await enter("Filter expression", "value.sents > 1");
  await see("left out: No such key: sents");

  await create("ids");
  const padding = "x".repeat(5000);
  const ids = ["9007199254740992", "9007199254740993"];
  await post(
    "topics/ids/records",
    ids.map((id) => ({ key: id, value: `{"padding":"${padding}","id":${id}}` })),
  );
  await open(`topics/ids?live=true&filter=${encodeURIComponent("value.id == 9007199254740993")}`);
  await shows(KEYS, [ids[1]]);
  await post("topics/ids/records", [
    { key: "other", value: { id: 1 } },
    { key: "again", value: `{"id":${ids[1]}}` },
  ]);
  await shows(KEYS, ["again", ids[1]]);
});

test("the decoders of keys and values can be chosen", async () => {
  await create("counts");
  const base64 = (hex: string): string => Buffer.from(hex, "hex").toString("base64");
  await post("topics/counts/records", [
    { key: "a", value_base64: base64("7fffffffffffffff") },
    { key: "b", value_base64: base64("000000630000002a") },
    { key: "c", value: "abc" },
  ]);
  await open("topics/counts?search=nothing");
  await see("could not be decoded");
  await enter("Search records", "");
  await see("3 records");
  await click("Options");
  await page.getByLabel("Value decoder").selectOption("Int64");
  await shows(VALUES, ["hex 61 62 63", "Int64 425201762346", "Int64 9223372036854775807"]);
  await page.getByLabel("Key decoder").selectOption("Base64");
  await shows(KEYS, ["Base64 Yw==", "Base64 Yg==", "Base64 YQ=="]);
  await enter("Search records", "4252017");
  await shows(KEYS, ["Base64 Yg=="]);
});

test("exports have whole values and exact numbers, and no formulas", async () => {
  await create("sheet");
  const long = `{"id":9007199254740993,"price":1.10,"note":"${"é".repeat(3000)}"}`;
  const values = ["=1+1", " @SUM(A1)", "-5", "9007199254740993", "007", 'a,"b"\nc', null, long];
  await post(
    "topics/sheet/records",
    values.map((value, n) => ({ key: n === 0 ? "+k" : null, value, timestamp: START })),
  );
  await open("topics/sheet?from=oldest");
  const json = await exported("JSON");
  assert.ok(json.includes(`"value":${long}`));
  assert.deepEqual(
    JSON.parse(json).map((record: { value: unknown }) => record.value),
    [...values.slice(0, -1), JSON.parse(long)],
  );
  const cells = [`"'=1+1"`, `"' @SUM(A1)"`, '"-5"', '"9007199254740993"', '"007"', '"a,""b""\nc"', ""];
  const lines = cells.map((cell, n) => `"0","${n}","2020-01-01T00:00:00.000Z",${n === 0 ? `"'+k"` : ""},${cell},\r\n`);
  assert.equal(await exported("CSV", 7), `\ufeffpartition,offset,timestamp,key,value,headers\r\n${lines.join("")}`);

  await open("topics/orders?search=REFUNDED");
  await see("100 matching records");
  const found = JSON.parse(await exported("JSON"));
  assert.deepEqual(
    found.map((record: { key: string }) => record.key),
    orders((n) => n % 13 === 0).reverse(),
  );
  assert.deepEqual(found[0].value, { cents: 700_000, state: "REFUNDED" });
});

test("XLSX keeps what CSV changes, and JSON is produced again with the same bytes", async () => {
  const texts = ["list\n- milk", '{"at":"52.1;-0.5"}', '{\n  "a": 1\n}\n'];
  const binary = { key_base64: "/w==", value_base64: "/gA=", headers: [{ name: "h", value_base64: "/Q==" }] };
  await create("lists");
  await post("topics/lists/records", [...texts.map((value) => ({ value })), binary]);
  await open("topics/lists?from=oldest");
  const sheet = await exported("XLSX");
  for (const text of texts) assert.ok(sheet.includes(`>${text}</t>`), text);

  const json = await exported("JSON");
  assert.equal(JSON.parse(json)[2].value, texts[2]);
  await create("lists-again");
  await post("topics/lists-again/records", JSON.parse(json));
  await open("topics/lists-again?from=oldest");
  assert.equal(await exported("JSON"), json);
});

test("on a phone, the first record is on the first screen", async (context) => {
  await page.setViewportSize({ width: 390, height: 664 });
  context.after(() => page.setViewportSize({ width: 1280, height: 720 }));
  await open("topics/orders");
  await see("100 records");
  const box = await page.locator(VALUES).first().boundingBox();
  assert.ok(box && box.y + box.height <= 664 && box.x + box.width <= 390, JSON.stringify(box));
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
});

test("records are deleted up to the offsets of the preview", async () => {
  await open("topics/sheet");
  await click("Delete records");
  await click("Preview");
  await see("Delete 8 records");
  await post("topics/sheet/records", { key: "later", value: "x" });
  await click("Delete 8 records");
  await see("Deleted 8 records.");
  await shows(KEYS, ["later"]);

  await open("topics/orders");
  await click("Delete records");
  await page.getByRole("dialog").getByRole("combobox").selectOption("Records before a time");
  await page.getByLabel("Local time").fill("2020-01-01T00:49:58");
  await click("Preview");
  await click("Delete 2,998 records");
  await shows(KEYS, ["o2999", "o2998"]);
});
