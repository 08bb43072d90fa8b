// A value has one spelling in the console, the command line, the HTTP API and views. On three nodes, for a user who may only read.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { before, test } from "node:test";
import { exportFrom, seeded, startTeam, visit } from "./cluster.js";

const team = await startTeam();
const { post } = team;
const { page, open, see, shows } = await visit(team);

const VALUES = "summary > :nth-child(5)";
const RECORDS = 150;

const random = seeded(7);
const pick = <T>(...choices: T[]): T => choices[random(choices.length)];
const some = (make: (index: number) => string): string =>
  Array.from({ length: random(4) }, (_, index) => make(index)).join();
const text = (): string => JSON.stringify(pick("", "abc", "null", "5", '"q"', "{", "é\n😀", "0x61", "\0a"));
const bytes = (): string =>
  JSON.stringify(String.fromCharCode(...Array.from({ length: random(5) }, () => random(256))));
const long = (): string => pick("0", "-1", "9007199254740993", "-9223372036854775808", String(random(1000)));
const double = (): string => pick("5", "0.1", "-0.0", "1e300", '"NaN"', '"-Infinity"');

const record = (name: string, fields: Record<string, unknown>): object => ({
  type: "record",
  name,
  fields: Object.entries(fields).map(([name, type]) => ({ name, type })),
});
const EVENT = record("Event", {
  raw: "bytes",
  choice: ["null", "int", "long", "double", "string", "bytes", record("A", { n: "int" }), record("B", { n: "int" })],
  at: { type: "long", logicalType: "timestamp-millis" },
  day: { type: "int", logicalType: "date" },
  price: { type: "bytes", logicalType: "decimal", precision: 9, scale: 2 },
  tags: { type: "map", values: { type: "array", items: ["null", "float"] } },
  note: ["null", "string"],
});
const event = (note = pick("null", text())): string => {
  const choice = pick(
    "null",
    '{"int":5}',
    `{"long":${long()}}`,
    `{"double":${double()}}`,
    `{"string":${text()}}`,
    `{"bytes":${bytes()}}`,
    '{"A":{"n":1}}',
    '{"B":{"n":1}}',
  );
  const tags = some((index) => `"${9 - index}":[${some(() => pick("null", "0.1", "3"))}]`);
  return `{"raw":${bytes()},"choice":${choice},"at":${1_799_000_000_000 + random(1e9)},"day":20823,"price":${random(999) - 500}.50,"tags":{${tags}},"note":${note}}`;
};

const PROTO = `syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
message Order { int64 id = 1; bytes raw = 2; oneof pay { string card = 3; int32 cash = 4; } optional double tip = 5; repeated string notes = 6; }
message Refund { int64 id = 1; google.protobuf.Timestamp at = 2; message Reason { string text = 1; } }`;
const order = (): string =>
  `{"id":${long()},"raw":"${btoa(JSON.parse(bytes()))}"${pick("", `,"card":${text()}`, ',"cash":0')}${pick("", ',"tip":0', ',"tip":0.1')},"notes":[${some(text)}]}`;

/** The format, the versions of its schema, and the values for each query of a request to produce. */
const CASES: Record<string, [string, unknown[], Record<string, () => string>]> = {
  avro: ["AVRO", [EVENT], { "": event }],
  text: ["AVRO", [["null", "string"]], { "": () => pick("null", text()) }],
  versions: [
    "AVRO",
    [record("V", { a: "int" }), { ...record("V", {}), fields: [{ name: "b", type: "int", default: 1 }] }],
    { "@1": () => `{"a":${random(9)}}`, "@2": () => `{"b":${random(9)}}` },
  ],
  protobuf: [
    "PROTOBUF",
    [PROTO],
    {
      "": order,
      "&value_message=Refund": () => `{"id":${long()}${pick("", ',"at":"2027-01-05T01:02:03.500Z"')}}`,
      "&value_message=Reason": () => `{"text":${text()}}`,
    },
  ],
  json: ["JSON", [{}], { "": () => pick("null", text(), long(), `{"2":${long()},"1":[1.10,${text()}]}`) }],
};

const stored = async (topic: string): Promise<unknown> =>
  JSON.parse(await team.send("GET", `/api/v1/topics/${topic}/records?limit=1000`)).records;
const printed = (topic: string): string => team.command("consume", topic, "--from-beginning", "--decode");

before(async () => {
  await team.grant("reader", "read topic shop");
  await team.signIn(page, "reader");
});

for (const [name, [schemaType, versions, makers]] of Object.entries(CASES)) {
  test(`${name}: an export has the spelling of the command line, and is produced again with the same bytes`, async () => {
    const topic = `shop-${name}`;
    for (const target of [topic, `${topic}-twin`, `${topic}-bare`, `${topic}-piped`]) {
      await post("topics", { name: target, partitions: 1 });
      for (const version of target.endsWith("bare") ? [] : versions) {
        const schema = typeof version === "string" ? version : JSON.stringify(version);
        await team.send("POST", `/subjects/${target}-value/versions`, { schemaType, schema });
      }
    }
    for (const [query, make] of Object.entries(makers)) {
      const records = Array.from({ length: RECORDS }, () => ({ value: make() }));
      await post(`topics/${topic}/records?value_schema=${topic}-value${query}`, records);
    }
    await open(`topics/${topic}?from=oldest`);
    await see("100 records");
    const file = readFileSync(await exportFrom(page, "JSON"), "utf8");
    assert.deepEqual(file.match(/(?<="value":).*(?=,"value_format")/g), printed(topic).trimEnd().split("\n"));
    for (const target of [`${topic}-twin`, `${topic}-bare`]) {
      await post(`topics/${target}/records`, file);
      assert.deepEqual(await stored(target), await stored(topic), target);
    }
    team.feed(file, "produce", `${topic}-piped`, "--json");
    const values = async (name: string): Promise<unknown[]> =>
      ((await stored(name)) as Record<string, unknown>[]).map(({ value, value_base64 }) => [value, value_base64]);
    assert.deepEqual(await values(`${topic}-piped`), await values(topic));
  });
}

test("a record with a field that its schema lacks is shown decoded, and exported with that field", async () => {
  for (const name of ["shop-newer", "shop-newer-twin"]) await post("topics", { name, partitions: 1 });
  const schema = { schemaType: "PROTOBUF", schema: 'syntax = "proto3"; message M { string a = 1; }' };
  const { id } = JSON.parse(await team.send("POST", "/subjects/shop-newer-value/versions", schema));
  await post("topics/shop-newer/records", {
    value_base64: btoa(`\0\0\0\0${String.fromCharCode(id)}\0\n\x01x\x48\x05`),
  });
  await open("topics/shop-newer");
  await page.locator("summary", { hasText: '{"a":"x"}' }).click();
  await see("fields that its schema lacks");
  await post("topics/shop-newer-twin/records", readFileSync(await exportFrom(page, "JSON"), "utf8"));
  assert.deepEqual(await stored("shop-newer-twin"), await stored("shop-newer"));
});

test("a chart has exact numbers, and says when it ranks only some keys", async () => {
  await post("topics", { name: "shop-keys", partitions: 2 });
  const records = Array.from({ length: 1200 }, (_, n) => ({
    key: `k${n}`,
    partition: n % 2,
    value: '{"n":9007199254740993}',
  }));
  await post("topics/shop-keys/records", records);
  await open("topics/shop-keys/chart");
  await see("ranks only the 1,000");
  await see("9,007,199,254,740,993");
});

test("a large record is decoded in the list, and its timestamp works in a view's filter", async () => {
  await post("topics/shop-avro/records?value_schema=topic", {
    key: "large",
    value: event(`"${"x".repeat(3000)}the end"`),
  });
  await open("topics/shop-avro");
  const first = page.locator("summary", { hasText: "large" });
  const [, at] = /Avro \d+ \{"raw".*"at":"([^"]+)","day":"2027-01-05"/.exec((await first.textContent()) ?? "") ?? [];
  await first.click();
  await page.getByRole("button", { name: "Show all" }).click();
  await see("the end");

  const configs = { "view.source": "shop-avro", "view.transforms": `filter-json(field: at, equals: "${at}")` };
  await post("topics", { name: "shop-moment", configs });
  await open("topics/shop-moment");
  await shows("summary > :nth-child(4)", ["large"]);
  assert.match((await page.locator(VALUES).textContent()) ?? "", /^Avro/);
});
