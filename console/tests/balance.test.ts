// The actions of the Balance page: on four nodes, and for a user who may only look.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Locator } from "playwright-core";
import { startBroker } from "./broker.js";
import { eventually, startCluster, visit } from "./cluster.js";

const PARTITIONS = 8;
/** Each partition is too large for a move that needs no slot. */
const RECORDS = 3;
const VALUE = "x".repeat(500_000);

const cluster = await startCluster(4, [
  "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
  "allow.everyone.if.no.acl.found=true",
]);
const { page, open, see, click, shows } = await visit(cluster);
const dialog = page.getByRole("dialog");

const broker = (id: number): Locator => page.getByRole("row").filter({ hasText: `Broker ${id}` });
const column = (number: number): string => `tr:has(.buttons) > td:nth-child(${number})`;
const [STATES, LEADERS, REPLICAS] = [column(2), column(4), column(5)];

const throttle = (bytes: number): string =>
  cluster.command("config", "set", "broker", "", `thalweg.balancer.bytes.per.second=${bytes}`);

async function confirm(...verbs: string[]): Promise<void> {
  for (const verb of verbs) await click(verb, dialog);
  await dialog.waitFor({ state: "detached" });
}

async function isRefused(...verbs: string[]): Promise<void> {
  for (const verb of verbs) await click(verb, dialog);
  await dialog.getByText(/authoriz/i).waitFor();
  await confirm("Cancel");
}

async function recordsAreWhole(): Promise<void> {
  const { partitions } = JSON.parse(await cluster.send("GET", "/api/v1/topics/big"));
  const found = partitions.map((of: { end_offset: number; replicas: number[] }) => [of.end_offset, of.replicas.length]);
  assert.deepEqual(found, Array(PARTITIONS).fill([RECORDS, 3]));
}

test("a drained broker gets no replicas, and is marked as empty once its drain has ended", async () => {
  await open("cluster");
  await page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name: "Balance" }).click();
  await shows(STATES, ["up", "up", "up", "up"]);
  await click("Drain", broker(4));
  await confirm("Plan", "Start");
  await broker(4).getByText("cordoned").waitFor();
  await cluster.post("topics", { name: "big", partitions: PARTITIONS, replication_factor: 3 });
  for (let index = 0; index < PARTITIONS * RECORDS; index++) {
    await cluster.post("topics/big/records", { partition: index % PARTITIONS, value: VALUE });
  }
  await shows(REPLICAS, ["8", "8", "8", "0"]);
  await click("End drain", broker(4));
  await confirm("Confirm");
  await broker(4).getByText("empty").waitFor();
});

test("a plan changes nothing, a rebalance shows its progress, and canceling it starts no further moves", async () => {
  throttle(50_000);
  await click("Rebalance");
  await click("Plan", dialog);
  await dialog.getByText(/^The plan has \d+ moves, with 8\.6 MiB to copy/).waitFor();
  assert.equal(await dialog.getByText(/^from [123] to 4$/).count(), 6);
  await confirm("Cancel");
  const { rebalancing, moves_left } = JSON.parse(await cluster.send("GET", "/api/v1/cluster/balance"));
  assert.deepEqual([rebalancing, moves_left], [false, 0]);

  await click("Rebalance");
  await confirm("Plan", "Start");
  await see("Rebalancing");
  await page.getByRole("progressbar", { name: "All moves" }).waitFor();
  await page.getByRole("progressbar", { name: "Move of big-" }).first().waitFor();
  await see("queued");
  await click("Cancel rebalance");
  await confirm("Confirm");
  await page.getByText("Rebalancing").waitFor({ state: "detached" });
  throttle(100_000_000);
  await see("Nothing is moving");
  assert.equal(await page.locator(REPLICAS).last().textContent(), "4");

  await click("Rebalance");
  await confirm("Plan", "Start");
  await shows(REPLICAS, ["6", "6", "6", "6"]);
  await see("Nothing is moving");
  await eventually(recordsAreWhole);
});

test("maintenance takes the leaders off one broker at a time, and its end gives them back", async () => {
  await click("Maintenance", broker(2));
  await confirm("Confirm");
  await shows(STATES, ["up", "maintenance", "up", "up"]);
  assert.equal(await page.locator(LEADERS).nth(1).textContent(), "0");
  await open("cluster");
  await page.getByRole("cell", { name: "Maintenance", exact: true }).waitFor();
  await open("balance");
  await click("Maintenance", broker(3));
  await click("Confirm", dialog);
  await dialog.getByRole("alert").getByText("Node 2 is in maintenance").waitFor();
  await confirm("Cancel");
  await click("End maintenance", broker(2));
  await confirm("Confirm");
  await shows(LEADERS, ["2", "2", "2", "2"]);
});

test("a drain empties a broker, and one that could never end is refused with a remedy that works", async () => {
  await click("Drain", broker(4));
  await confirm("Plan", "Start");
  await broker(4).getByText("drained").waitFor();
  await shows(REPLICAS, ["8", "8", "8", "0"]);
  await eventually(recordsAreWhole);

  await click("Drain", broker(3));
  await click("Plan", dialog);
  await dialog.getByRole("alert").getByText("allow fewer replicas").waitFor();
  await dialog.getByLabel("Allow fewer replicas").check();
  await confirm("Plan", "Start");
  await shows(REPLICAS, ["8", "8", "0", "0"]);
});

test("without the right to alter the cluster, no drain starts or ends, and a rebalance is not canceled", async () => {
  throttle(1_024);
  await cluster.send("DELETE", "/api/v1/brokers/4/drain");
  await broker(4).getByText("empty").waitFor();
  await cluster.post("cluster/rebalance", { replicas: 1 });
  await see("Rebalancing");
  const right = { principal: "User:ANONYMOUS", resource_type: "cluster", resource_name: "kafka-cluster" };
  await cluster.post("acls", { ...right, operation: "all" });
  for (const operation of ["alter_configs", "alter"]) {
    await cluster.post("acls", { ...right, operation, permission: "deny" });
  }
  await eventually(async () => assert.match(await cluster.send("GET", "/api/v1/acls"), /"alter"/i));

  await click("Cancel rebalance");
  await isRefused("Confirm");
  await click("End drain", broker(3));
  await isRefused("Confirm");
  await click("Drain", broker(1));
  await dialog.getByLabel("Allow fewer replicas").check();
  await click("Plan", dialog);
  await click("Start", dialog);
  await dialog.getByText("needs ALTER and ALTER_CONFIGS").waitFor();
  await confirm("Cancel");

  const { rebalancing, nodes } = JSON.parse(await cluster.send("GET", "/api/v1/cluster/balance"));
  const cordoned = nodes.map((of: { cordoned: boolean }) => of.cordoned);
  assert.deepEqual([rebalancing, cordoned], [true, [false, false, true, false]]);
});

test("a user who may describe the cluster sees plans and changes nothing, and the audit topic names each user", async (context) => {
  const secured = await startBroker(() => ["thalweg.audit.enable=true"]);
  context.after(secured.stop);
  await secured.send("PUT", "/api/v1/users/viewer", { password: "pw" });
  const right = { operation: "describe", resource_type: "cluster", resource_name: "kafka-cluster" };
  await secured.send("POST", "/api/v1/acls", { principal: "User:viewer", ...right });
  const signIn = async (username: string): Promise<void> => {
    await page.request.post(`${secured.url}/api/v1/session`, { data: { username, password: "pw" } });
    await page.goto(`${secured.url}/ui/#/balance`);
    await page.reload();
  };
  await signIn("viewer");
  await click("Rebalance");
  await isRefused("Plan", "Start");
  await click("Maintenance");
  await isRefused("Confirm");
  await shows(STATES, ["up"]);

  await signIn("admin");
  await click("Maintenance");
  await confirm("Confirm");
  await shows(STATES, ["maintenance"]);
  await signIn("viewer");
  await click("End maintenance");
  await isRefused("Confirm");
  await shows(STATES, ["maintenance"]);

  await eventually(async () => {
    const { records } = JSON.parse(await secured.send("GET", "/api/v1/topics/__thalweg_audit/records?offset=0"));
    const events: string[] = records.map((record: unknown) => JSON.stringify(record));
    const has = (...words: string[]): boolean => events.some((event) => words.every((word) => event.includes(word)));
    assert.ok(has("admin", "AlterBalance", "begin-maintenance"), events.join("\n"));
    assert.ok(has("viewer", "AlterBalance"), events.join("\n"));
  });
});
