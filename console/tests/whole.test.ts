// No part passes for the whole: pages and exports against `thalweg consume`, on three nodes and for a user who may only read.

import assert from "node:assert/strict";
import { createReadStream, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { before, test } from "node:test";
import { chromium } from "playwright-core";
import { browserPath, writeSql } from "./broker.js";
import { eventually, exportFrom, seeded, startTeam, visit } from "./cluster.js";

const team = await startTeam();
const { post } = team;
const { page, open, see, row, click, shows } = await visit(team);

const START = Date.UTC(2020, 0, 1);

interface Stored {
  partition: number;
  offset: number;
  timestamp: number;
  value: string;
}

const idOf = ({ partition, offset }: Stored): string => `${partition}@${offset}`;
const create = (name: string, partitions: number): Promise<string> =>
  post("topics", { name, partitions, replication_factor: 1, configs: { "retention.ms": -1 } });
const createView = (name: string, source: string, transforms: string): Promise<string> =>
  post("topics", { name, configs: { "view.source": source, "view.transforms": transforms } });

/** The records of a topic, in the order of time. */
function consumed(topic: string): Stored[] {
  const lines = team.command("consume", topic, "--from-beginning", "-f", "%p %o %d %v\\n").split("\n").filter(Boolean);
  const records = lines.map((line) => {
    const [partition, offset, timestamp, value] = line.split(" ");
    return { partition: Number(partition), offset: Number(offset), timestamp: Number(timestamp), value };
  });
  return records.sort((a, b) => a.timestamp - b.timestamp || a.partition - b.partition || a.offset - b.offset);
}

/** Waits until the page has been read, and returns its records. */
async function listed(): Promise<string[]> {
  await page.locator(".outcome > span", { hasText: /^\d+ (matching )?records?/ }).waitFor();
  return page
    .locator(".records summary")
    .evaluateAll((all) => all.map(({ children }) => `${children[1].textContent}@${children[2].textContent}`));
}

/** Turns pages until there is none. */
async function pages(button: string): Promise<string[][]> {
  const [found, next] = [[await listed()], page.getByRole("button", { name: button })];
  while (await next.isVisible()) {
    const old = await next.elementHandle();
    await next.click();
    await page.waitForFunction((element) => !element?.isConnected, old);
    found.push(await listed());
  }
  return found;
}

async function visitAnew(route: string): Promise<void> {
  await page.goto("about:blank");
  await open(route);
}

const exported = async (limit?: number): Promise<Stored[]> =>
  JSON.parse(readFileSync(await exportFrom(page, "JSON", limit), "utf8"));

before(async () => {
  await team.grant(
    "reader",
    "read topic shop",
    "describe_configs topic shop",
    "read topic _flow-queries",
    "read topic _flow-status",
    "read topic _flow-shop_sums-changelog",
  );
  await team.signIn(page, "reader");
});

for (const [seed, partitions, total, isOrdered] of [
  [1, 3, 450, true],
  [2, 24, 700, true],
  [3, 5, 400, false],
] as const) {
  test(`seed ${seed}: pages in both directions and exports have exactly the records of the command line`, async () => {
    const [random, topic] = [seeded(seed), `shop-${seed}`];
    let timestamp = START;
    const records = Array.from({ length: total }, (_, id) => {
      // Many records share a time, and most go to few partitions.
      timestamp += isOrdered ? random(3) : random(41) - 20;
      return { partition: random(random(partitions) + 1), timestamp, value: { id, tag: `t${random(3)}` } };
    });
    await create(topic, partitions);
    await post(`topics/${topic}/records`, records);
    await post(`topics/${topic}/delete-records`, { partition: 0, before: { offset: 7 } });
    await createView(`${topic}-early`, topic, "filter-json(field: id, below: 40)");
    await createView(`${topic}-some`, topic, 'filter-json(field: tag, one-of: "t0, t1")');

    const cases: [string, string, (value: { id: number; tag: string }) => boolean][] = [
      [topic, "", () => true],
      [`${topic}-early`, "", () => true],
      [`${topic}-some`, "search=t1", ({ tag }) => tag === "t1"],
      [topic, `filter=${encodeURIComponent("value.id % 2 == 0 || value.id < 9")}`, ({ id }) => id % 2 === 0 || id < 9],
    ];
    for (const [name, query, passes] of cases) {
      const wanted = consumed(name)
        .filter(({ value }) => passes(JSON.parse(value)))
        .map(idOf);
      assert.ok(wanted.length > 10);
      // Where time runs backward in a partition, its offsets decide, so only the set of records is the same.
      const same = (found: string[], what: string): void =>
        assert.deepEqual(
          isOrdered ? found : found.toSorted(),
          isOrdered ? wanted : wanted.toSorted(),
          `${name}?${query}: ${what}`,
        );
      await visitAnew(`topics/${name}?${query}`);
      same((await pages("Older records")).flat().reverse(), "from the newest");
      same((await exported()).map(idOf), "an export from the last page");
      same((await pages("Newer records")).reverse().flat().reverse(), "back to the newest");
      await visitAnew(`topics/${name}?from=oldest&${query}`);
      same((await pages("Newer records")).flat(), "from the oldest");
      same((await pages("Older records")).reverse().flat(), "back to the oldest");
    }
  });
}

test("a list from a time starts with that time, and so does its export", async () => {
  const all = consumed("shop-1");
  const { timestamp } = all[200];
  const wanted = all.filter((of) => of.timestamp >= timestamp).map(idOf);
  await visitAnew(`topics/shop-1?from=time&at=${timestamp}`);
  assert.deepEqual(await listed(), wanted.slice(0, 100));
  assert.deepEqual((await exported()).map(idOf), wanted);
  await visitAnew("topics/shop-1");
  await see("100 records on this page");
  assert.deepEqual((await exported(150)).map(idOf), all.slice(-150).map(idOf));
});

test("a view has no figures of its source, and a link to a deleted record says so", async () => {
  await open("topics?search=shop-1-early");
  await shows("tbody td:is(:nth-child(3), :nth-child(4))", ["–", "–"]);
  await open("topics/shop-1?from=offset&at=3&partition=0");
  await see("Partition 0 has no record at offset 3");
});

test("a live tail starts with the last matches of a view, and goes on after the network was cut", async () => {
  await visitAnew("topics/shop-2-early?live=true");
  await see(`${consumed("shop-2-early").length} records, the newest`);
  await page.context().setOffline(true);
  await post("topics/shop-2/records", { value: { id: 0, tag: "during" } });
  await see("The live tail is interrupted");
  await post("topics/shop-2/records", { value: { id: 0, tag: "unseen" } });
  await page.context().setOffline(false);
  await see("during");
  await see("unseen");
  await page.getByText("The live tail is interrupted").waitFor({ state: "detached" });
});

test("a query's values, intervals and rows are whole when they are sorted or exported", async () => {
  team.startWorker();
  const run = async (sql: string): Promise<void> => {
    await writeSql(page, sql);
    await click("Run");
  };
  await eventually(async () => assert.match(await post("sql", { sql: "SELECT 1" }), /"done"/));
  await open("sql");
  await run("SELECT repeat('é', 6000) AS text, true AS flag, ARRAY[1, 2] AS list, 'true' AS word");
  await see(/^Finished$/);
  assert.deepEqual(await exported(), [{ text: "é".repeat(6000), flag: true, list: [1, 2], word: "true" }]);

  const lengths = ["-1 day", "9 hours", "10 hours", "2 days", "10 days", "1 month", "1 year"];
  await run(
    `SELECT CAST(t AS INTERVAL) AS length, t FROM (VALUES ${lengths.toSorted().map((it) => `('${it}')`)}) AS v (t)`,
  );
  await click("length");
  await shows("tbody td:last-child", lengths);

  await run("SELECT * FROM generate_series(1, 25000) AS s (n)");
  await see("the first 10,000 rows. To sort all rows, add ORDER BY.");
  assert.equal(await page.locator(".result th button").count(), 0);
  assert.equal((await exported()).length, 25_000);
});

test("a job's table is sorted and exported with all its rows", async () => {
  await create("shop-numbers", 1);
  await post(
    "topics/shop-numbers/records",
    Array.from({ length: 2500 }, (_, n) => ({ value: { n: (n * 7) % 2500 } })),
  );
  const sql = 'CREATE MATERIALIZED VIEW shop_sums AS SELECT n, count(*) AS seen FROM "shop-numbers" GROUP BY n';
  assert.match(await post("sql", { sql }), /"done"/);
  await open("jobs/shop_sums/tables");
  await see("of the first 1,000 rows");
  await click("n");
  await shows("tbody tr:first-child td", ["2499", "1"]);
  assert.deepEqual(
    await exported(),
    Array.from({ length: 2500 }, (_, n) => ({ n: 2499 - n, seen: 1 })),
  );
  await click("Load up to 9,999");
  await see("1–50 of 2,500 rows");
  await row("2499").waitFor();
});

test("a million matches are exported within 300 MB, with progress, and an export can be canceled", async (context) => {
  const MATCHES = 1_000_000;
  await create("shop-large", 3);
  const padding = "x".repeat(100);
  for (let first = 0; first < MATCHES; first += 100_000) {
    const lines = Array.from({ length: 100_000 }, (_, n) => `{"id":${first + n},"note":"match ${padding}"}\n`);
    team.feed(`${lines.join("")}other\n`, "produce", "shop-large");
  }
  // Without a profile, the browser keeps its file system in memory.
  const profile = mkdtempSync(join(tmpdir(), "thalweg-browser-"));
  const browser = await chromium.launchPersistentContext(profile, { executablePath: browserPath() });
  context.after(() => browser.close().then(() => rmSync(profile, { recursive: true })));
  const tab = await browser.newPage();
  tab.setDefaultTimeout(600_000);
  await team.signIn(tab, "reader");
  await tab.goto(`${team.url}/ui/#/topics/shop-large?search=match`);
  await tab.getByText("100 matching records").waitFor();

  let downloads = 0;
  tab.on("download", () => downloads++);
  for (const name of ["Export", "Download"]) await tab.getByRole("button", { name, exact: true }).click();
  await tab.getByText(/^[1-9][\d,]* records so far/).waitFor();
  await tab.getByRole("button", { name: "Cancel" }).click();

  const session = await browser.browser()?.newBrowserCDPSession();
  const { processInfo = [] } = (await session?.send("SystemInfo.getProcessInfo")) ?? {};
  /** The bytes of all the browser's processes, without the files that they map. */
  const memory = (): number =>
    processInfo.reduce((sum, { id }) => {
      const sizes = readFileSync(`/proc/${id}/smaps_rollup`, "utf8").matchAll(/^Pss_(?:Anon|Shmem):\s*(\d+)/gm);
      return [...sizes].reduce((bytes, [, kilobytes]) => bytes + 1024 * Number(kilobytes), sum);
    }, 0);
  const idle = memory();
  let peak = idle;
  tab.on("response", () => {
    peak = Math.max(peak, memory());
  });
  const file = await exportFrom(tab, "JSON");
  peak = Math.max(peak, memory());
  context.diagnostic(`the browser had ${Math.round(idle / 1e6)} MB before, and at most ${Math.round(peak / 1e6)} MB`);
  // That includes the responses that the browser keeps for this test's debugger.
  assert.ok(idle > 0 && peak - idle < 300e6);

  const seen = new Uint8Array(MATCHES);
  for await (const line of createInterface(createReadStream(file))) {
    if (line.startsWith("{")) seen[JSON.parse(line.replace(/,$/, "")).value.id]++;
  }
  assert.ok(seen.every((times) => times === 1));
  assert.equal(downloads, 1);
});
