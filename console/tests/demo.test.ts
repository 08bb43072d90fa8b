// `thalweg dev --demo`: from the command to the job's live result, its page, and exported results.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { strFromU8, unzipSync } from "fflate";
import { writeSql } from "./broker.js";
import { eventually, exportFrom, visit } from "./cluster.js";
import { startDemo } from "./demo.js";

const demo = await startDemo();
const { page, open, see, row, click, shows } = await visit(demo);
after(demo.stop);

async function run(sql: string): Promise<void> {
  await open("sql");
  await writeSql(page, sql);
  await click("Run");
  await see(/^Finished$/);
}

async function exported(format: string): Promise<Buffer> {
  return readFileSync(await exportFrom(page, format));
}

test("the link that the demo prints shows totals that grow without a click", async () => {
  await page.goto(await demo.link);
  await page.getByRole("cell").first().waitFor();
  const sold = async (): Promise<number> => Number(await row("coffee").getByRole("cell").last().textContent());
  const first = await sold();
  await eventually(async () => assert.ok((await sold()) > first));
});

test("a job's page charts its rate and its lag, and shows the watermark that its input implies", async () => {
  await open("jobs/totals");
  await page.locator(".chart", { hasText: "Rows per second" }).locator("strong").getByText(/[1-9]/).waitFor();
  await page.locator(".chart", { hasText: "Lag" }).locator("polyline").first().waitFor({ state: "attached" });

  const records = [{ value: { at: "2024-05-06 07:08:09" } }];
  await page.request.post(`${demo.url}/api/v1/topics`, { data: { name: "taps" } });
  await page.request.post(`${demo.url}/api/v1/topics/taps/records`, { data: records });
  const sql = `CREATE TABLE input (\`at\` TIMESTAMP(3), WATERMARK FOR \`at\` AS \`at\` - INTERVAL '5' SECOND)
  WITH ('connector' = 'kafka', 'topic' = 'taps', 'format' = 'json', 'scan.startup.mode' = 'earliest-offset',
    'properties.bootstrap.servers' = '${demo.kafka}');
CREATE TABLE output (n BIGINT) WITH ('connector' = 'blackhole');
INSERT INTO output SELECT COUNT(*) FROM TABLE(TUMBLE(TABLE input, DESCRIPTOR(\`at\`), INTERVAL '1' MINUTE))
  GROUP BY window_start, window_end;`;
  const response = await page.request.put(`${demo.url}/api/v1/jobs/minutes`, { data: { sql } });
  assert.ok(response.ok(), await response.text());
  await open("jobs/minutes");
  await row("input")
    .getByText(/^2024-05-06 07:08:04 [\d,]+ days behind the clock$/)
    .waitFor();
  await page.locator(".operator", { hasText: "Aggregate in windows" }).getByText("watermark 07:08:04").waitFor();
});

test("the groups of jobs and workers are listed on request, and lead to their job", async () => {
  await open("groups");
  await see("No groups yet");
  await page.getByLabel("Groups of jobs and workers").check();
  await row("thalweg-flow.workers").getByText("Stable").waitFor();
  await row("thalweg-flow-totals").getByRole("link", { name: "Job" }).click();
  await page.getByRole("heading", { name: "totals", exact: true }).waitFor();
});

test("numbers sort by their exact value across pages, and NULL comes last", async () => {
  const large = ["9007199254740993", "9007199254740992"];
  const small = Array.from({ length: 60 }, (_, index) => String(((index * 7) % 60) - 10));
  await run(`SELECT n FROM (VALUES ${["NULL", ...large, ...small].map((n) => `(${n})`)}) AS t (n)`);
  await see(/^after \d/);
  const ascending = [...small.toSorted((a, b) => Number(a) - Number(b)), ...large.toReversed()];
  await click("n");
  await shows("tbody td", ascending.toReversed().slice(0, 50));
  await click("n");
  await click("Next");
  await shows("tbody td", [...ascending.slice(50), "NULL"]);
  const file = (await exported("JSON")).toString();
  assert.deepEqual(file.match(/(?<="n":)[^}]+/g), [...ascending, "null"]);
});

test("exported text stays text, and numbers keep their digits", async () => {
  const texts = ["=1+1", "007", "2024-01-02", 'a,"b" <&> _x0041_'];
  const rows = texts.map((text, index) => `('${text}', ${index > 0 ? -index : "9007199254740993"})`);
  await run(`SELECT a AS "=a", b FROM (VALUES ${rows}) AS t (a, b)`);
  assert.equal(
    (await exported("CSV")).toString(),
    `\ufeff"'=a","b"\r\n"'=1+1","9007199254740993"\r\n"007","-1"\r\n"2024-01-02","-2"\r\n"a,""b"" <&> _x0041_","-3"\r\n`,
  );
  const sheet = strFromU8(unzipSync(await exported("XLSX"))["xl/sheet.xml"]);
  const cells = await page.evaluate((xml) => {
    const found = new DOMParser().parseFromString(xml, "text/xml").querySelectorAll("c");
    return Array.from(found, (cell) => (cell.getAttribute("t") ? cell.textContent : Number(cell.textContent)));
  }, sheet);
  const escaped = 'a,"b" <&> _x005f_x0041_';
  assert.deepEqual(cells, ["=a", "b", "=1+1", "9007199254740993", "007", -1, "2024-01-02", -2, escaped, -3]);
});

test("exported fractions are numbers, and no part of a text begins a formula", async () => {
  await run("SELECT 'x;=1+1' AS a, CAST(100 AS DOUBLE) / 3 AS b");
  assert.equal((await exported("CSV")).toString(), `\ufeff"a","b"\r\n"x;'=1+1","33.333333333333336"\r\n`);
  const sheet = strFromU8(unzipSync(await exported("XLSX"))["xl/sheet.xml"]);
  assert.match(sheet, /<c><v>33\.333333333333336<\/v><\/c>/);
});

test("the history brings back an earlier query", async () => {
  await click("History");
  await page.getByLabel("SELECT n FROM").check();
  await click("Open");
  await page.getByRole("textbox", { name: "SQL" }).getByText("AS t (n)").waitFor({ state: "attached" });
});
