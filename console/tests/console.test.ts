// Every page in headless Chromium, against a real broker.

import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { Locator } from "playwright-core";
import { launchBrowser, startBroker, writeSql } from "./broker.js";
import { CONNECTOR, DATAFLOW } from "./jobs.js";

const MARKUP = "<img src=x onerror=alert(1)>";

const browser = await launchBrowser();
const broker = await startBroker();
const page = await browser.newPage({ timezoneId: "Europe/Berlin" });
page.setDefaultTimeout(90_000);
const problems: string[] = [];
page.on("pageerror", (error) => problems.push(error.message));
page.on("console", (message) => {
  if (message.text().includes("Content Security Policy")) problems.push(message.text());
});
afterEach(async () => {
  assert.deepEqual(problems.splice(0), []);
  assert.equal(await page.locator("img[src=x]").count(), 0);
});
after(() => Promise.all([browser.close(), broker.stop()]));

const open = (route: string): Promise<unknown> => page.goto(`${broker.url}/ui/#/${route}`);
const see = (text: string | RegExp): Promise<void> => page.getByText(text).first().waitFor();
const row = (text: string): Locator => page.getByRole("row").filter({ hasText: text });
const click = (name: string, within = page.locator("body")): Promise<void> =>
  within.getByRole("button", { name, exact: true }).click();
const post = (path: string, body: unknown): Promise<string> => broker.send("POST", `/api/v1/${path}`, body);

/** Fills the open dialog by its labels, and submits it. */
async function submit(verb: string, fields: Record<string, string> = {}): Promise<void> {
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields))
    await dialog.getByLabel(label).and(page.locator(":not([type=checkbox])")).fill(value);
  await click(verb, dialog);
}

async function signIn(name: string, password: string): Promise<void> {
  await page.getByLabel("User name").fill(name);
  await page.keyboard.press("Tab");
  await page.keyboard.type(password);
  await page.keyboard.press("Enter");
}

async function runSql(sql: string): Promise<void> {
  await writeSql(page, sql);
  await page.keyboard.press("Control+Enter");
}

/** Declares a table with the column `n` on a topic of JSON. */
const table = (topic: string, options = ""): string =>
  `CREATE TABLE ${topic} (n INT) WITH ('connector' = 'kafka', 'topic' = '${topic}', 'format' = 'json',
    'properties.bootstrap.servers' = '${broker.kafka}', 'scan.startup.mode' = 'earliest-offset'${options});\n`;

async function seeInTable(value: string): Promise<void> {
  await page.getByRole("link", { name: "Tables" }).click();
  await see(/^Live$/);
  await page.getByRole("cell", { name: value, exact: true }).waitFor();
}

async function seeRecords(count: number): Promise<void> {
  await page.waitForFunction((wanted) => document.querySelectorAll("summary").length === wanted, count);
}

test("sign-in refuses a wrong password, and the cluster page follows", async () => {
  await page.goto(`${broker.url}/ui`);
  await signIn("admin", "wrong");
  await see("invalid credentials");
  await signIn("admin", "pw");
  await see(/^Healthy$/);
  await see("No topics yet");
});

test("a topic is created, written, configured and deleted", async () => {
  await open("topics");
  await click("Create topic");
  await submit("Create", { Name: "no spaces" });
  await see("cannot create topic");
  await submit("Create", { Name: "orders", Partitions: "2", Configs: "retention.ms=-1" });
  await page.getByRole("link", { name: "orders" }).click();
  await see("No records");
  await click("Produce");
  await submit("Produce", { Key: MARKUP, Value: '{"id":9007199254740993}', Headers: `h=${MARKUP}` });
  await page.locator("summary", { hasText: MARKUP }).press("Enter");
  await see('"id": 9007199254740993');
  await page.getByRole("link", { name: "Partitions" }).click();
  await see("Start offset");
  await open("topics/orders/configuration");
  await click("Edit", row("max.message.bytes"));
  await submit("Save", { Value: "123456" });
  await row("123456").getByText("topic").waitFor();
  await click("Delete topic");
  await page.keyboard.press("Escape");
  await broker.send("GET", "/api/v1/topics/orders");
  await click("Delete topic");
  await submit("Delete");
  await see("No topics yet");
});

test("records are paged, searched, found by time and tailed", async () => {
  const noon = Date.UTC(2030, 0, 1, 12);
  await post("topics", { name: "events", configs: { "message.timestamp.after.max.ms": Number.MAX_SAFE_INTEGER } });
  await post(
    "topics/events/records",
    Array.from({ length: 150 }, (_, n) => ({ value: `event-${n}.`, timestamp: noon + n * 60_000 })),
  );
  await open("topics/events");
  await page.locator("summary").first().getByText("event-149.").waitFor();
  await open("topics/events?from=oldest");
  await click("Newer records");
  await seeRecords(50);
  await page.getByLabel("Start at").selectOption("time");
  await page.getByLabel("Time", { exact: true }).fill("2030-01-01T15:20");
  await click("Show");
  await seeRecords(10);
  await page.reload();
  await seeRecords(10);
  await open("topics/events");
  await seeRecords(100);
  await page.getByLabel("Search records").fill("event-7.");
  await page.keyboard.press("Enter");
  await seeRecords(1);
  await click("Live tail");
  await see("1 matching record, the newest");
  await post("topics/events/records", [{ value: "other" }, { value: `event-7.${"x".repeat(5000)}the end` }]);
  await seeRecords(2);
  await page.locator("summary").first().click();
  await click("Show all 4.9 KiB");
  await see("the end");
  await page.locator(".stats svg").waitFor();
});

test("a group shows exact offsets, is reset after a preview, and is deleted", async () => {
  const route = `groups/${encodeURIComponent(`a/b?${MARKUP}`)}`;
  await post(`${route}/reset`, { to: "latest", topic: "events" });
  await open("groups");
  await page.getByRole("link", { name: MARKUP }).click();
  await click("Reset offsets");
  await submit("Preview");
  await page.getByRole("dialog").getByRole("table").waitFor();
  assert.match(await broker.send("GET", `/api/v1/${route}`), /"lag":0/);
  await submit("Reset");
  await page.locator(".stats").getByText("152").waitFor();
  const data = '{"offsets":[{"topic":"events","partition":0,"offset":9007199254740993}]}';
  await page.request.post(`${broker.url}/api/v1/${route}/offsets`, { data });
  await see("9,007,199,254,740,993");
  await click("Delete");
  await submit("Delete");
  await see("No groups yet");
});

test("the offset of one partition is reset", async () => {
  await post("topics", { name: "pair", partitions: 2 });
  for (const partition of [0, 1]) await post("topics/pair/records", { partition, value: "bad" });
  await post("groups/skipping/reset", { to: "earliest", topic: "pair" });
  await open("groups/skipping");
  await click("Reset offsets");
  await page.getByLabel("Move to").selectOption("offset");
  await submit("Preview", { Partition: "1", "New offset": "1" });
  await submit("Reset");
  await page.getByRole("dialog").waitFor({ state: "hidden" });
  const group = await broker.send("GET", "/api/v1/groups/skipping");
  assert.deepEqual(group.match(/"committed_offset":\d+/g), ['"committed_offset":0', '"committed_offset":1']);
  for (const route of ["groups/skipping", "topics/pair"]) await broker.send("DELETE", `/api/v1/${route}`);
});

test("a SmartModule is uploaded and used in a view", async () => {
  await open("smartmodules");
  await click("Upload module");
  await page.getByLabel("WebAssembly file").setInputFiles("../smartmodule-host/tests/modules/filter.wasm.gz");
  await submit("Upload", { Name: "letters" });
  await row("letters").waitFor();
  await open("views");
  await click("Create view");
  await submit("Create", { Name: "filtered", Source: "events", Transforms: "letters" });
  await row("filtered").getByText("events").waitFor();
  await open("smartmodules");
  await row("letters").getByRole("link", { name: "filtered" }).click();
  await see("View of");
  await see("Passed");
});

test("lists are paged and searched", async () => {
  for (let n = 10; n < 65; n++) await post("topics", { name: `t${n}` });
  await open("topics");
  await click("Next");
  await see("51–57 of 57");
  await page.getByLabel("Search topics").pressSequentially("T42");
  await see("1–1 of 1");
});

test("schemas are registered, and decode records", async () => {
  const fields = Object.entries({
    id: "long",
    price: { type: "bytes", logicalType: "decimal", precision: 6, scale: 2 },
    tags: { type: "map", values: { type: "array", items: "double" } },
    state: { type: "enum", name: "State", symbols: ["NEW", "PAID"] },
    parent: ["null", "Order"],
  }).map(([name, type]) => ({ name, type }));
  await open("schemas");
  await click("Register schema");
  await submit("Register", {
    Subject: "t10-value",
    Definition: JSON.stringify({ type: "record", name: "Order", namespace: "shop", fields }),
  });
  await see('"logicalType": "decimal"');
  await click("New version");
  await submit("Register", { Definition: '"int"' });
  await page.getByRole("alert").getByText("incompatible").waitFor();
  await click("Cancel");
  await click("Compatibility");
  await page.getByLabel("Level").selectOption("NONE");
  await submit("Save");
  await page.locator(".stats").getByText("NONE").waitFor();

  const register = (subject: string, schemaType: string, schema: string, references: object[] = []): Promise<string> =>
    broker.send("POST", `/subjects/${subject}/versions`, { schemaType, schema, references });
  await register("money", "PROTOBUF", 'syntax = "proto3"; message Money { int64 cents = 1; }');
  const imports = 'import "money.proto"; import "google/protobuf/timestamp.proto";';
  const messages = "message A {} message B { Money total = 1; google.protobuf.Timestamp at = 2; }";
  await register("b", "PROTOBUF", `syntax = "proto3"; ${imports} ${messages}`, [
    { name: "money.proto", subject: "money", version: 1 },
  ]);
  await register("j", "JSON", "{}");
  const values = [
    // Encoded by fastavro.
    "0000000001ffffffffffffffffff0102fb0204c3a902000000000000f83f00000202020404ce000000",
    "000000000302020a02080712020801",
    "00000000045b315d",
    "0000000063ff",
  ];
  await post(
    "topics/t10/records",
    values.map((hex) => ({ value_base64: Buffer.from(hex, "hex").toString("base64") })),
  );
  await open("topics/t10");
  await see(
    'Avro 1 {"id":-9223372036854775808,"price":-0.05,"tags":{"é":[1.5]},"state":"PAID","parent":{"id":1,"price":12.30,',
  );
  await see('Protobuf B 3 {"total":{"cents":7},"at":"1970-01-01T00:00:01Z"}');
  await see("JSON 4 [1]");
  await see("hex 00 00 00 00 63 ff");
  await click("Produce");
  await page.getByLabel("Encode this JSON with t10-value, version 1 (Avro)").waitFor();
  await submit("Produce", { Value: '{"id":"x"}' });
  await page.getByRole("alert").getByText("does not match schema 1").waitFor();
  await submit("Produce", { Value: '{"id":9007199254740993,"price":1.5,"tags":{},"state":"NEW","parent":null}' });
  await see('Avro 1 {"id":9007199254740993,"price":1.50,');
  await open("schemas/j");
  await click("Delete");
  await submit("Delete");
  await see("1–3 of 3");
});

test("records of the schemas that Connect and Java write show their own values", async () => {
  const proto3 = (text: string): [string, string] => ["PROTOBUF", `syntax = "proto3"; ${text}`];
  const entry = "message KvEntry { option map_entry = true; string key = 1; string value = 2; }";
  const nested = "message A { string a = 1; } message B { string b = 1; }";
  const connect = 'import "confluent/meta.proto"; import "google/type/date.proto";';
  const cases: [[string, string], string, string, string?][] = [
    [proto3("message M { string user_id = 1; string userId = 2; }"), "000a0141120142", '{"user_id":"A","userId":"B"}'],
    [proto3(`message M { repeated KvEntry kv = 1; ${entry} ${nested} }`), "0400020a0178", '{"a":"x"}', "M.A "],
    [proto3(`message M { map<string, string> kv = 1; ${nested} }`), "0400020a0179", '{"b":"y"}', "M.B "],
    [
      proto3(`${connect} message M { google.type.Date d = 1 [(confluent.field_meta) = { doc: "a" }]; }`),
      "000a021003",
      '{"d":{"year":0,"month":3,"day":0}}',
    ],
    [["AVRO", '{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}'], "0205", "5.17"],
    [["AVRO", '"float"'], "cdcccc3d", "0.1"],
  ];
  const shown = [];
  for (const [index, [[schemaType, schema], payload, json, message = ""]] of cases.entries()) {
    const { id } = JSON.parse(await broker.send("POST", `/subjects/case${index}/versions`, { schemaType, schema }));
    const bytes = Buffer.from(id.toString(16).padStart(10, "0") + payload, "hex");
    await post("topics/t13/records", [{ value_base64: bytes.toString("base64") }]);
    shown.push(`${schemaType === "AVRO" ? "Avro" : "Protobuf"} ${message}${id} ${json}`);
  }
  await open("topics/t13");
  for (const text of shown) await see(text);
});

test("a job is deployed from the editor, and shows its operators, its tables and a live chart", async () => {
  await open("jobs");
  await see("No jobs yet");
  broker.startWorker();
  await post("topics/t11/records", [{ value: { n: 1 } }, { value: { n: 2 } }]);
  const deploy = async (column: string): Promise<void> => {
    const insert = `INSERT INTO t12 SELECT ${column} FROM t11 WHERE n > 1;`;
    await open("sql");
    await writeSql(page, table("t11") + table("t12") + insert);
    await click("Deploy as job");
    await submit("Deploy", { "Job name": "copy" });
  };
  while ((await page.request.get(`${broker.url}/api/v1/topics/_flow-status`)).status() === 404) await setTimeout(50);
  await deploy("nothing");
  await see("Line 5, column 24");
  await deploy("n");
  await see("2 in · 1 out");
  await see("Sink t12");
  assert.equal(await page.locator(".edge").count(), (await page.locator(".operator").count()) - 1);
  await seeInTable("2");
  await open("jobs");
  await row("running").getByRole("link", { name: "copy" }).waitFor();
  await deploy("n");
  await see("job 'copy' exists");
  await click("Cancel");
  await open("topics/t11");
  await click("Delete topic");
  await see("Job copy uses it");
  await click("Cancel");
  await open("topics/t12/chart");
  await page.locator("progress").waitFor();
  await post("topics/t11/records", { value: { n: 4321 } });
  await row("4,321").waitFor();
});

test("queries show their rows as they arrive, are canceled, and locate their errors", async () => {
  await open("sql");
  await runSql(`SELECT 9007199254740993 AS n, '${MARKUP}' AS s, NULL AS t`);
  await row("9007199254740993").getByText(MARKUP).waitFor();
  await see(/^Finished$/);
  await runSql("SELECT 1;\nSELECT n,\n  nothing FROM t11");
  await click("Line 3, column 3");
  assert.equal(await page.locator("mark").textContent(), "nothing");
  await page.keyboard.insertText("here_");
  await page.locator(".cm-line", { hasText: /^ {2}here_nothing FROM/ }).waitFor();
  await runSql("SELECT 1 FROM t11 WHERE )");
  await see("Line 1, column 25");
  await runSql(`${table("t11")}SELECT n FROM t11`);
  await see(/^3 rows$/);
  await post("topics/t11/records", { value: { n: 5 } });
  await see(/^4 rows$/);
  await click("Cancel query");
  await see(/^Canceled$/);
  await runSql("CREATE TABLE g (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '1000000'); SELECT n FROM g");
  await see("Stopped at the limit");
  await see("1–50 of the first 10,000 rows");
});

test("connectors and dataflows show their steps, bad records and state", async () => {
  const orders = [5, 3, 4].map((cents) => ({ customer: "ann", cents }));
  await post("topics/t20/records", [{ value: orders }, { value: "other" }]);
  broker.deploy("copier.yaml", CONNECTOR.replace("BROKER", broker.kafka));
  broker.deploy("sums.yaml", DATAFLOW);
  await open("jobs/copier");
  await page.locator(".operator.failing", { hasText: "2 in · 3 out" }).getByText("1 refused").waitFor();
  assert.equal(await page.locator(".edge").count(), 2);
  await open("jobs/sums");
  await see("3 in · 3 out");
  await seeInTable("12");
});

test("the theme is kept", async () => {
  await page.getByLabel("Theme").selectOption("dark");
  await page.waitForFunction(() => localStorage.getItem("theme") === "dark");
  await page.reload();
  await page.waitForFunction(() => getComputedStyle(document.body).backgroundColor === "rgb(14, 20, 24)");
});

test("a new user sees only what an ACL allows", async () => {
  await open("users");
  await click("Create user");
  await submit("Create", { Name: "alice", Password: "secret" });
  await row("alice").getByRole("link").click();
  for (const name of [MARKUP, "events"]) {
    await click("Create ACL");
    // No topic can have such a name.
    if (name === MARKUP) await page.getByRole("dialog").getByLabel("Resource type").selectOption("GROUP");
    await submit("Create", { Principal: "User:alice", "Resource name": name });
    await row(name).waitFor();
  }
  await click("Delete", row(MARKUP));
  await submit("Delete");
  await see("1–1 of 1");
  await click("Sign out");
  await signIn("alice", "secret");
  await see("cannot list ACLs");
  await open("topics");
  await see("1–1 of 1");
  await row("events").waitFor();
});

test("SQL has the rights of the user, not those of the worker", async () => {
  await open("sql");
  await runSql("SELECT 1");
  await see("needs READ on topic '_flow-queries'");
  const right = { principal: "User:alice", operation: "read", resource_type: "topic", resource_name: "_flow-queries" };
  await broker.send("POST", "/api/v1/acls", right);
  await runSql("SHOW TABLES");
  await row("events").waitFor();
  await see(/^1 row$/);
  await runSql("SELECT COUNT(*) FROM events");
  await row("152").waitFor();
  for (const [sql, refusal] of Object.entries({
    "SELECT * FROM t11": 'table "t11" does not exist',
    "SELECT * FROM copy.t12": 'table "copy"."t12" does not exist',
    [`${table("t11")}SELECT * FROM t11`]: "you may not read it",
    [`${table("events", ", 'scan.dead-letter-topic' = 't13'")}SELECT * FROM events`]: "is not allowed in the console",
    [`${table("events").replace(broker.kafka, new URL(broker.url).host)}SELECT * FROM events`]: "only its own cluster",
    "CREATE TABLE f (s STRING) WITH ('connector' = 'filesystem', 'path' = 'server.properties', 'format' = 'raw'); SELECT * FROM f":
      "the console reads only 'kafka'",
    [`${table("events")}INSERT INTO events VALUES (1)`]: "INSERT takes only a table of the cluster",
    "CREATE TABLE mine (n INT)": "needs CREATE on topic 'mine'",
    "DROP TABLE events": "needs DELETE on topic 'events'",
    "SHOW JOBS": "needs READ on topic '_flow-status'",
  })) {
    await runSql(sql);
    await page.getByRole("alert").getByText(refusal).waitFor();
  }
  await click("Deploy as job");
  await submit("Deploy", { "Job name": "mine" });
  await see("needs READ and WRITE on topic '_flow-jobs'");
  const passed = await broker.send("GET", "/api/v1/topics/_flow-queries/records?offset=earliest&search=SELECT");
  assert.match(passed, /"records":\[\]/);
});

test("the cluster page names a node that cannot write", async () => {
  const full = await startBroker(() => [`thalweg.disk.free.bytes.min=${2n ** 60n}`]);
  try {
    await page.goto(`${full.url}/ui`);
    await signIn("admin", "pw");
    await see("cannot write: its disk is full");
    await see("Unhealthy");
  } finally {
    await full.stop();
  }
});
