// Nothing wrong looks healthy: jobs, nodes, old figures and missing rights, on three nodes.

import assert from "node:assert/strict";
import { before, test } from "node:test";
import { eventually, startTeam, visit } from "./cluster.js";

const team = await startTeam();
const { post } = team;
const { page, open, see, row, click, shows } = await visit(team);

const VERDICT = "header .badge";
const stat = (label: string): string => `.stats > div:has(dt:text-is("${label}")) dd`;

const run = async (sql: string): Promise<void> => assert.match(await post("sql", { sql }), /"done"/);

before(async () => {
  const ofJobs = ["_flow-status", "_flow-queries", "_flow-shop_sum-changelog"].map((topic) => `read topic ${topic}`);
  await team.grant("viewer", "describe cluster", "read topic shop", "read group shop", ...ofJobs);
  await post("acls", { principal: "User:viewer", operation: "describe", resource_type: "topic", resource_name: "*" });
  await post("topics", { name: "shop", partitions: 3, replication_factor: 1 });
  for (const partition of [0, 1, 2]) await post("topics/shop/records", { partition, value: `in ${partition}` });
  await eventually(() => post("groups/shop/reset", { to: "latest", topic: "shop" }));
});

test("a user without rights is told so, and not that there is nothing", async () => {
  await team.signIn(page, "stranger");
  await shows(VERDICT, ["No fault that you may see"]);
  await see("READ on the topic _flow-status");
  for (const [route, noun] of Object.entries({
    groups: "groups",
    topics: "topics",
    views: "views",
    schemas: "subjects",
  })) {
    await open(route);
    await see(`No ${noun} that you may see`);
    await see(`Your ACLs may hide ${noun}. To see them, ask an administrator for DESCRIBE`);
  }
});

test("the first page shows a job that an error has stopped, with its remedy", async () => {
  await team.signIn(page, "viewer");
  await shows(VERDICT, ["Healthy"]);
  team.startWorker();
  await eventually(() => run("SELECT 1"));
  await run("CREATE TABLE shop_rows (n INT, t TEXT); INSERT INTO shop_rows VALUES (1, '1')");
  await run("CREATE MATERIALIZED VIEW shop_share AS SELECT 10 / n AS share FROM shop_rows");
  await run("CREATE MATERIALIZED VIEW shop_cast AS SELECT CAST(t AS INT) AS number FROM shop_rows");
  await run("INSERT INTO shop_rows VALUES (0, 'x')");
  await shows(VERDICT, ["Unhealthy"]);
  await page
    .getByRole("alert")
    .filter({ hasText: /^Job shop_share .*nullif/is })
    .waitFor();
  await page.getByRole("link", { name: "Job shop_cast" }).click();
  await see(/try_cast/i);
  await open("cluster");
  for (const job of ["shop_share", "shop_cast"]) await team.send("DELETE", `/api/v1/jobs/${job}`);
  await shows(VERDICT, ["Healthy"]);
});

test("a restarted job keeps its count of dropped rows and a live table, and says what to do without its input", async () => {
  await post("topics", { name: "shop_in" });
  await post("topics/shop_in/records", [{ value: "bad" }, { value: { n: 1 } }]);
  const options = `'properties.bootstrap.servers' = '${team.kafka}'`;
  const sql = `CREATE TABLE input (n INT) WITH ('connector' = 'kafka', 'topic' = 'shop_in', 'format' = 'json', ${options},
  'scan.startup.mode' = 'earliest-offset', 'scan.dead-letter-topic' = 'shop_bad');
CREATE TABLE output (n INT, seen BIGINT, PRIMARY KEY (n) NOT ENFORCED) WITH ('connector' = 'upsert-kafka',
  'topic' = 'shop_out', 'key.format' = 'json', 'value.format' = 'json', ${options});
INSERT INTO output SELECT n, COUNT(*) FROM input GROUP BY n;`;
  await team.send("PUT", "/api/v1/jobs/shop_sum", { sql });
  await open("jobs/shop_sum/tables");
  await shows(stat("Dropped rows"), ["1"]);
  await shows("tbody td", ["1", "1"]);
  await post("jobs/shop_sum/pause", {});
  await see("Out of date");
  await post("jobs/shop_sum/resume", {});
  await post("topics/shop_in/records", [{ value: "worse" }, { value: { n: 1 } }]);
  await shows("tbody td", ["1", "2"]);
  await see(/^Live/);
  await shows(stat("Dropped rows"), ["2"]);

  await team.send("DELETE", "/api/v1/topics/shop_in");
  await see("Create it again on the Topics page, or delete the job.");
  await team.send("DELETE", "/api/v1/jobs/shop_sum");
});

test("a broker in maintenance shows as that", async () => {
  await post("brokers/2/maintenance", undefined);
  await open("cluster");
  await see("Broker 2 is in maintenance");
  await shows(VERDICT, ["Needs attention"]);
  await open("cluster/2");
  await shows(stat("State"), ["Maintenance"]);
  await team.send("DELETE", "/api/v1/brokers/2/maintenance");
  await shows(stat("State"), ["Up"]);
});

test("an alert leads to the dead node, and the other partitions can be read and reset", async () => {
  const { coordinator } = JSON.parse(await team.send("GET", "/api/v1/groups/shop"));
  const dead = coordinator === 3 ? 2 : 3;
  const { partitions }: { partitions: { partition: number; replicas: number[] }[] } = JSON.parse(
    await team.send("GET", "/api/v1/topics/shop"),
  );
  const [lost, healthy] = [dead, 1].map((id) => partitions.find((of) => of.replicas[0] === id)?.partition);
  await team.kill(dead);
  await open("cluster");
  await page.getByRole("alert").filter({ hasText: "no leader" }).getByRole("link").click();
  await page.getByRole("heading", { name: `Broker ${dead}` }).waitFor();
  await see("The broker is down");

  await open("topics/shop");
  await see(`have no leader, so their records are missing: ${lost}.`);
  await see(`in ${healthy}`);
  await click("Export");
  await click("Download");
  await page.getByRole("dialog").getByRole("alert").getByText("Start their brokers").waitFor();
  await click("Cancel");

  await open("groups/shop");
  await click("Reset offsets");
  await click("Preview");
  await see(`partition ${lost} of topic 'shop' has no leader: start its brokers, or choose another partition`);
  await page.getByLabel("Partition").fill(String(healthy));
  await click("Preview");
  await click("Reset");
  await see("Reset 1 offset of shop.");
  await team.start(dead);
});

test("figures are marked as old while the console's own node hangs, and when it is gone", async () => {
  await open("cluster");
  const isMarked = async (): Promise<void> => {
    await see("The figures below are old");
    await shows(VERDICT, ["Unknown"]);
    await shows(stat("Brokers up"), ["unknown"]);
    await row("Broker 1").getByText("unknown").waitFor();
  };
  await shows(stat("Brokers up"), ["3 of 3"]);
  team.signal(1, "SIGSTOP");
  await isMarked();
  team.signal(1, "SIGCONT");
  await shows(stat("Brokers up"), ["3 of 3"]);
  await team.kill(1);
  await isMarked();
});
