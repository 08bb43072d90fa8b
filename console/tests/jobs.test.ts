// Job control and the SQL editor in headless Chromium, against a real broker and worker.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Locator, Route } from "playwright-core";
import { startBroker, writeSql } from "./broker.js";
import { eventually, visit } from "./cluster.js";

const MARKUP = "<img src=x onerror=alert(1)>";

const broker = await startBroker();
const { page, open, see, row, click, shows } = await visit(broker);
await page.clock.install();
const requested: string[] = [];
page.on("request", (request) => requested.push(request.url()));
afterEach(async () => assert.equal(await page.locator("img[src=x]").count(), 0));
after(() => broker.stop());

const stat = (label: string): Locator => page.locator(".stats > div", { has: page.getByText(label, { exact: true }) });
const post = (path: string, body?: unknown): Promise<string> => broker.send("POST", `/api/v1/${path}`, body);
const exists = async (path: string): Promise<boolean> => (await page.request.get(`${broker.url}/api/v1/${path}`)).ok();
const editor = page.getByRole("textbox", { name: "SQL" });
const editorText = async (): Promise<string> => (await editor.locator(".cm-line").allTextContents()).join("\n");

/** Clicks a button, and its namesake in the dialog. */
async function confirm(verb: string): Promise<void> {
  await click(verb);
  await click(verb, page.getByRole("dialog"));
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

async function signIn(name: string): Promise<void> {
  await page.getByLabel("User name").fill(name);
  await page.getByLabel("Password").fill("pw");
  await click("Sign in");
  await see(`User:${name}`);
}

/** Counts the records of a topic into `TOPIC_count`. */
const counter = (topic: string, options = ""): string => `-- ${MARKUP}
CREATE TABLE input (n INT) WITH ('connector' = 'kafka', 'topic' = '${topic}', 'format' = 'json',
  'properties.bootstrap.servers' = '${broker.kafka}', 'scan.startup.mode' = 'earliest-offset'${options});
CREATE TABLE output (n INT, seen BIGINT, PRIMARY KEY (n) NOT ENFORCED) WITH ('connector' = 'upsert-kafka',
  'topic' = '${topic}_count', 'key.format' = 'json', 'value.format' = 'json', 'properties.bootstrap.servers' = '${broker.kafka}');
INSERT INTO output SELECT n, COUNT(*) FROM input GROUP BY n;`;

before(async () => {
  for (const name of ["ones", "bad", "shop-orders"]) await post("topics", { name });
  await post("topics/ones/records", [{ value: { n: 1 } }, { value: { n: 1 } }]);
  await post("topics/bad/records", [{ value: { n: MARKUP } }, { value: { n: 1 } }]);
  const order = { product: "tea", order: 7, "unit `price`": 250, [MARKUP]: 1 };
  await post("topics/shop-orders/records", [{ value: order }, { value: order }]);
  await open("jobs");
  await signIn("admin");
});

test("a job is paused, resumed and deleted with its state, and shows its script and its history", async () => {
  broker.deploy("count.sql", counter("ones"));
  await row("pending").getByRole("link", { name: "count" }).click();
  await see("waits for a worker");
  await page.getByRole("link", { name: "Tables" }).click();
  broker.startWorker();
  await shows("tbody td", ["1", "2"]);
  await page.getByRole("link", { name: "Graph" }).click();
  await see("Sink output");
  await see(/^2 in/);
  await confirm("Pause");
  await see("The job is paused");
  await post("topics/ones/records", { value: { n: 1 } });
  await confirm("Resume");
  await see(/^1 in/);
  await page.getByRole("link", { name: "History" }).click();
  await row("resumed").getByText("User:admin").waitFor();
  const events = await page.locator("tbody .badge").allTextContents();
  assert.deepEqual(events.reverse(), ["deployed", "running", "paused", "stopped", "resumed", "running"]);
  assert.ok(!requested.some((url) => /\/(script|plan)$/.test(url)));
  await page.getByRole("link", { name: "Script" }).click();
  assert.equal(await page.locator("pre.card").textContent(), counter("ones"));

  await click("Delete");
  await page.getByLabel("Keep the state").check();
  await click("Delete", page.getByRole("dialog"));
  await see("No jobs yet");
  assert.ok(await exists("topics/_flow-count-changelog"));
  broker.deploy("count.sql", counter("ones"));
  await open("jobs/count");
  await stat("Lag").getByText("0").waitFor();
  await see(/^0 in/);
  await confirm("Delete");
  await see("No jobs yet");
  assert.ok(!(await exists("topics/_flow-count-changelog")) && !(await exists("groups/thalweg-flow-count")));
  assert.ok(await exists("topics/ones_count"));
  broker.deploy("count.sql", counter("ones"));
  await open("jobs/count");
  await see(/^3 in/);
  assert.ok(!requested.some((url) => url.endsWith("editor.js")));
});

test("a failed job has no lag, leads to its error, and is repaired in the editor", async () => {
  broker.deploy("strict.sql", counter("bad"));
  await open("cluster");
  await see("Job strict has failed");
  await see("Unhealthy");
  await open("jobs");
  await row("failed").getByText("unknown").waitFor();
  await row("strict").getByRole("link", { name: "failed" }).click();
  const record = /partition \d+ offset \d+/;
  await row("failed").getByText(record).waitFor();
  assert.equal(await page.getByText(MARKUP).count(), 0);
  await page.getByRole("link", { name: "Script" }).click();
  await click("Open in the editor");
  await editor.waitFor();
  assert.equal(await editorText(), counter("bad"));
  assert.ok(page.url().endsWith("#/sql"));
  await writeSql(page, counter("bad", ", 'scan.dead-letter-topic' = 'rejects'"));
  await click("Deploy as job");
  await page.getByLabel("Replace a job").check();
  await click("Plan", page.getByRole("dialog"));
  await page.getByText("This is the plan").waitFor();
  await click("Deploy", page.getByRole("dialog"));
  await stat("Dropped rows").getByRole("link", { name: "1" }).waitFor();
  await page.getByRole("link", { name: "History" }).click();
  await row("upgraded").waitFor();
  await row("failed").waitFor();
});

test("Run creates and drops tables, and a change shows its plan and its replay", async () => {
  const totals = (call: string): string => `CREATE TABLE taps_total AS SELECT ${call}(n) AS total FROM taps`;
  await open("sql");
  await writeSql(page, `CREATE TABLE taps (n INT); INSERT INTO taps VALUES (40), (2); ${totals("sum")}`);
  await click("Run");
  await page.getByRole("log").getByText("INSERT 0 2").waitFor();
  await see(/^Finished$/);
  await open("jobs/taps_total/tables");
  await shows("tbody td", ["42"]);

  await open("sql");
  await writeSql(page, totals("count"));
  await click("Deploy as job");
  await page.getByLabel("Job name").fill("taps_total");
  await page.getByLabel("Replace a job").check();
  await click("Plan", page.getByRole("dialog"));
  await page.getByRole("log").getByText("rebuild").waitFor();
  await click("Deploy", page.getByRole("dialog"));
  await page.getByRole("link", { name: "Tables" }).click();
  await shows("tbody td", ["2"]);

  // A replay of two records ends before the page could show it.
  const job = JSON.parse(await broker.send("GET", "/api/v1/jobs/taps_total"));
  job.report.upgrade = { replayed: 1000, remaining: 3000, error: null };
  await page.route("**/api/v1/jobs/taps_total", (route) => route.fulfill({ json: job }));
  await see("replayed 1,000 of 4,000 records");
  await page.getByRole("link", { name: "See what changes" }).click();
  await see(/^rebuild /m);
  await see(/Aggregate\(.*COUNT/i);
  await page.unroute("**/api/v1/jobs/taps_total");

  await open("sql");
  await writeSql(page, "DROP TABLE taps_total; DROP TABLE taps");
  await click("Run");
  await page.getByRole("log").getByText("topic 'taps' deleted").waitFor();
  assert.ok(!(await exists("jobs/taps_total")));
});

test("a job of `run` is listed without controls until its process is killed", async () => {
  const process = broker.run("local.sql", counter("ones").replace("ones_count", "local_count"));
  await open("jobs");
  await row("thalweg-flow run").getByRole("link", { name: "local" }).click();
  await see(/^3 in/);
  assert.equal(await page.locator("header button").count(), 0);
  process.kill("SIGKILL");
  await see("No such job");
});

test("a job shows the lag and the last commit of its Iceberg table", async () => {
  const connector = (name: string, interval: string): string => `meta: {name: ${name}, type: iceberg-sink, topic: ones}
iceberg: {catalog: {type: hadoop, warehouse: lake}, table: db.${name}, format: json, commit-interval: ${interval}}`;
  for (const [name, interval, cells] of [
    ["waiting", "1h", /^db\.waiting\s*3\s*–\s*–$/],
    ["current", "10ms", /^db\.current\s*0\s*20\d\d-.*\d{10}$/],
  ] as const) {
    const process = broker.run(`${name}.yaml`, connector(name, interval));
    await open(`jobs/${name}`);
    await page.getByRole("row").filter({ hasText: cells }).waitFor();
    process.kill("SIGKILL");
    await see("No such job");
  }
});

test("the catalog inserts names that the query accepts", async () => {
  await page.getByRole("link", { name: "SQL", exact: true }).click();
  const catalog = page.getByLabel("Catalog");
  await writeSql(page, "SELECT");
  await catalog.getByLabel("Search tables").fill("shop");
  await click("Columns of shop-orders", catalog);
  await catalog.getByText(MARKUP).waitFor();
  await click("order", catalog);
  await page.keyboard.insertText(" + ");
  await click("unit `price`", catalog);
  await page.keyboard.insertText(" FROM");
  await click("shop-orders", catalog);
  assert.equal(await editorText(), "SELECT `order` + `unit ``price``` FROM `shop-orders`");
  await click("Run");
  await row("257").first().waitFor();

  await catalog.getByLabel("Search tables").fill("output");
  await writeSql(page, "");
  await catalog.getByRole("listitem").filter({ hasText: "strict" }).getByTitle("output").click();
  assert.equal(await editorText(), "strict.output");
});

test("the editor highlights, and completes tables and columns", async () => {
  const complete = async (typed: string, option: string): Promise<void> => {
    await page.keyboard.type(typed);
    await page.getByRole("option", { name: option }).click();
  };
  await writeSql(page, "");
  await complete("SELECT 'x' FROM sho", "shop-orders");
  await complete(" o WHERE o.prod", "product");
  await complete(" > '' AND `uni", "unit `price`");
  assert.equal(await editorText(), "SELECT 'x' FROM `shop-orders` o WHERE o.product > '' AND `unit ``price```");
  const color = (of: Locator): Promise<string> => of.evaluate((element) => getComputedStyle(element).color);
  const parts = [editor, editor.getByText("SELECT", { exact: true }), editor.getByText("'x'", { exact: true })];
  assert.equal(new Set(await Promise.all(parts.map(color))).size, 3);
  await editor.press("ControlOrMeta+a");
  await page.keyboard.type("12");
  assert.equal(await editorText(), "12");
});

test("the examples run on a topic of the cluster", async () => {
  for (const [example, start, column] of [
    ["Latest records", "SELECT *", "_offset"],
    ["Count by a column", "SELECT product", "product"],
    ["Records per minute", "date_trunc", "started"],
    ["A stream of generated rows", "datagen", "throws"],
  ]) {
    await click(example);
    await editor.getByText(start).waitFor();
    await click("Run");
    await page.getByRole("columnheader", { name: column }).waitFor();
    await page.getByRole("cell").first().waitFor();
  }
  await click("Cancel query");
  await click("A job that keeps totals");
  await editor.getByText("CREATE TABLE `shop-orders_totals` AS").waitFor();
  await click("Deploy as job");
  assert.equal(await page.getByLabel("Job name").inputValue(), "shop-orders_totals");
  await click("Deploy", page.getByRole("dialog"));
  await page.getByRole("link", { name: "Tables" }).click();
  await shows("tbody td", ["tea", "2"]);
});

test("a job's table changes in place, with one query at a time and none from a hidden tab", async () => {
  const cell = await page.getByRole("cell", { name: "tea" }).elementHandle();
  await post("topics/shop-orders/records", { value: { product: "tea" } });
  await shows("tbody td", ["tea", "3"]);
  assert.ok(await cell?.evaluate((element) => element.isConnected));

  const held: Route[] = [];
  await page.route("**/api/v1/sql", (route) =>
    route.request().postData()?.includes("LIMIT") ? held.push(route) : route.continue(),
  );
  const hide = (value: boolean): Promise<unknown> =>
    page.evaluate((hidden) => {
      Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
      return hidden || document.dispatchEvent(new Event("visibilitychange", { bubbles: true }));
    }, value);
  await eventually(async () => assert.equal(held.length, 1));
  await page.clock.fastForward(60_000);
  await hide(true);
  await held[0].fulfill({ status: 503, json: { message: "no worker" } });
  await see("Out of date");
  await page.clock.fastForward(3_600_000);
  await post("topics/shop-orders/records", { value: { product: "tea" } });
  await shows("tbody td", ["tea", "3"]);
  assert.equal(held.length, 1);
  await page.unroute("**/api/v1/sql");
  await hide(false);
  await shows("tbody td", ["tea", "4"]);
  await see(/^Live$/);
});

test("the chart decodes the Avro keys and values of a job's topic", async () => {
  await open("topics/shop-orders_totals/chart");
  await shows("tbody td", ["tea", "", "4"]);
  await post("topics/shop-orders/records", { value: { product: "jam" } });
  await shows("tbody td", ["tea", "", "4", "jam", "", "1"]);
});

test("READ on the status topic shows jobs, but neither shows their scripts nor controls them", async () => {
  await broker.send("PUT", "/api/v1/users/viewer", { password: "pw" });
  const right = { principal: "User:viewer", operation: "read", resource_type: "topic", resource_name: "_flow-status" };
  await post("acls", right);
  await open("jobs/count/script");
  await click("Sign out");
  await signIn("viewer");
  await page.locator("header").getByText("running").waitFor();
  await see("needs READ on topic '_flow-jobs'");
  await page.getByRole("link", { name: "Plan" }).click();
  await see("cannot read a job's plan");
  await click("Pause");
  await click("Pause", page.getByRole("dialog"));
  await see("needs READ and WRITE on topic '_flow-jobs'");
});

test("a user chooses among the pools that it may see, and controls only the job of that pool", async () => {
  assert.equal(await page.getByLabel("Pool").count(), 0);
  for (const pool of ["sales", "hr"]) broker.deploy("count.sql", counter("ones"), pool);
  const right = { principal: "User:viewer", operation: "all", resource_type: "topic", resource_name: "_flow.sales." };
  await post("acls", { ...right, pattern_type: "prefixed" });
  await open("jobs");
  await page.reload();
  await shows("header option", ["Pool default", "Pool sales"]);
  await page.getByLabel("Pool").selectOption("sales");
  await row("pending").getByRole("link", { name: "count" }).click();
  await see("start thalweg-flow --pool sales worker");
  await confirm("Pause");
  await page.locator("header").getByText("paused").waitFor();
  for (const [pool, state] of Object.entries({ default: "running", sales: "paused", hr: "pending" })) {
    assert.equal(JSON.parse(await broker.send("GET", `/api/v1/jobs/count?pool=${pool}`)).state, state);
  }
});
