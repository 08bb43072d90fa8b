// The figures of the Cluster page while one node of three is killed and returns.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { eventually, startCluster, visit } from "./cluster.js";

const PARTITIONS = 12;

const cluster = await startCluster(3);
const { page, open, see, row, shows } = await visit(cluster);

const stat = (label: string): string => `.stats > div:has(dt:text-is("${label}")) dd`;

/** The table of brokers agrees with the leaders that Kafka clients are told. */
async function leadersAreTrue(): Promise<void> {
  await eventually(async () => {
    const { partitions }: { partitions: { leader: number }[] } = JSON.parse(
      await cluster.send("GET", "/api/v1/topics/busy"),
    );
    const leaders = [1, 2, 3].map((id) => partitions.filter((of) => of.leader === id).length);
    assert.equal(leaders[0] + leaders[1] + leaders[2], PARTITIONS);
    assert.deepEqual((await row("127.0.0.1").locator("td:nth-child(5)").allTextContents()).map(Number), leaders);
  });
}

/** The page counts records that are written after this call, and shows a rate. */
async function throughputIsTrue(): Promise<void> {
  const before = await written();
  await eventually(async () => {
    const shown = Number((await row("busy").locator("td").last().textContent())?.replaceAll(",", ""));
    assert.ok(shown > before && shown <= (await written()), `${shown} after ${before}`);
    assert.ok(Number((await page.locator(".chart strong").textContent())?.replaceAll(",", "")) > 0);
    assert.equal(await page.locator(".chart .warn").count(), 0);
  });
}

async function written(): Promise<number> {
  let sum: number | null = null;
  await eventually(async () => {
    sum = JSON.parse(await cluster.send("GET", "/api/v1/topics/busy")).end_offsets;
    assert.notEqual(sum, null);
  });
  return Number(sum);
}

test("leaders and rates stay true through the loss and the return of a node", async (context) => {
  await eventually(() => cluster.post("topics", { name: "busy", partitions: PARTITIONS, replication_factor: 3 }));
  let isProducing = true;
  const producer = (async () => {
    const records = Array.from({ length: PARTITIONS }, (_, partition) => ({ partition, value: "x" }));
    // A request that meets the failover may fail. The figures are compared with what was stored.
    for (; isProducing; await setTimeout(100))
      await cluster.post("topics/busy/records", records).catch(() => undefined);
  })();
  context.after(() => {
    isProducing = false;
    return producer;
  });
  await open("cluster");
  await see(/^Healthy$/);
  await leadersAreTrue();
  await throughputIsTrue();
  assert.match((await page.locator(".chart time").allTextContents()).join(), /^(\d\d:\d\d:\d\d,?){5}$/);
  await eventually(async () => assert.notEqual(await row("Broker 3").locator("td:nth-child(5)").textContent(), "0"));

  await cluster.kill(3);
  await shows(`${stat("Brokers up")} a.bad`, ["2 of 3"]);
  await shows(`${stat("Under-replicated")} a.warn`, [String(PARTITIONS)]);
  await leadersAreTrue();
  await shows(stat("Without a leader"), ["0"]);
  await shows(stat("Below min. in-sync"), ["0"]);
  await throughputIsTrue();

  await page.locator(`${stat("Under-replicated")} a`).click();
  await row("busy").getByRole("link", { name: "under-replicated" }).click();
  await page.getByRole("link", { name: "lacks 3" }).first().click();
  await see("The broker is down");

  await open("cluster");
  await cluster.start(3);
  await see(/^Healthy$/);
  await leadersAreTrue();
  await throughputIsTrue();
});

test("partitions that do lose their leader are counted, and the rate says what it lacks", async () => {
  await cluster.post("topics", { name: "fragile", partitions: 3, replication_factor: 1 });
  await row("fragile").waitFor();
  await cluster.kill(2);
  await see("without 1 topic whose offsets are unknown");
  await shows(`${stat("Without a leader")} a.bad`, ["1"]);
  await page.locator(`${stat("Without a leader")} a`).click();
  await shows("tbody td:first-child", ["fragileno leader"]);
});

test("the chart leaves a gap while a topic does not report, and fills it afterwards", async () => {
  let [end, isReporting] = [0, true];
  await page.route("**/cluster/offsets", (route) => {
    end += 100;
    return route.fulfill({ json: { topics: { busy: isReporting ? end : null } } });
  });
  await open("cluster");
  await page.reload();
  await page.locator(".chart polyline").waitFor({ state: "attached" });
  isReporting = false;
  await shows(".chart strong", ["–"]);
  isReporting = true;
  await page.locator(".chart strong").getByText(/[1-9]/).waitFor();
  assert.equal(await page.locator(".chart polyline").count(), 1);
});

test("the balance shows the replicas of each broker, and names the node that holds it up", async () => {
  await cluster.start(2);
  await open("cluster");
  await page.getByRole("link", { name: "Balance and moves" }).click();
  await shows(stat("Mode"), ["repair"]);
  await shows("tbody td:nth-child(2)", ["up", "up", "up"]);
  // Each broker has all partitions of `busy`, and one of `fragile`.
  await shows("tbody td:nth-child(5)", Array(3).fill(String(PARTITIONS + 1)));

  await cluster.kill(3);
  await see(/^node 3 is down; unless it returns, its replicas are replaced in 1\d minutes$/);
  await shows("tbody td:nth-child(2)", ["up", "up", "down"]);
});
