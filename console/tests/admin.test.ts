// Sorting, configs, brokers, consumers, ACLs and schema versions.

import assert from "node:assert/strict";
import { statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { startBroker, times } from "./broker.js";
import { eventually, startCluster, visit } from "./cluster.js";

const cluster = await startCluster(1);
const { post } = cluster;
const { page, open, see, row, click, shows } = await visit(cluster);

const FIRST_CELLS = "tbody td:first-child";

async function edit(name: string, value: string): Promise<void> {
  await page.getByLabel("Search configs").fill(name);
  await click("Edit", page.getByRole("row").filter({ has: page.getByText(name, { exact: true }) }));
  await page.getByRole("dialog").getByLabel("Value").fill(value);
  await click("Save");
}

test("the topics of the registry and of workers are hidden", async () => {
  for (const name of ["_flow-jobs", "_flow-j-changelog", "_mine"]) await post("topics", { name });
  await cluster.send("POST", "/subjects/plain/versions", { schemaType: "JSON", schema: "{}" });
  await open("topics");
  await shows(FIRST_CELLS, ["_mine"]);
  await page.getByLabel("Internal topics").click();
  await row("_schemas").getByText("internal").waitFor();
});

test("topics and groups are sorted across pages", async () => {
  // The numbers of records are 1 to 61, in another order than the names.
  const records = (n: number): number => ((n * 17) % 61) + 1;
  await times(61, async (n) => {
    await post("topics", { name: `t${n}` });
    await post(`topics/t${n}/records`, Array(records(n)).fill({ value: "x" }));
    await post(`groups/g${n}/reset`, { to: "earliest", topic: `t${n}` });
  });
  const order = Array.from({ length: 61 }, (_, n) => n).sort((a, b) => records(b) - records(a));
  for (const [list, prefix, heading] of [
    ["topics", "t", "Records"],
    ["groups", "g", "Lag"],
  ]) {
    const names = order.map((n) => prefix + n);
    await open(`${list}?search=${prefix}`);
    await click(heading);
    await shows(FIRST_CELLS, names.slice(0, 50));
    await click("Next");
    await page.reload();
    await shows(FIRST_CELLS, names.slice(50));
    await click(heading);
    await shows(FIRST_CELLS, names.toReversed().slice(0, 50));
    await shows("th[aria-sort=ascending]", [heading]);
  }
});

test("a topic lists its consumers, with their lag in it", async () => {
  await post("groups/g1/reset", { to: "earliest", topic: "t0" });
  await open("topics/t0");
  await page.getByRole("link", { name: "Consumers" }).click();
  await shows(FIRST_CELLS, ["g0", "g1"]);
  await shows("tbody a.warn", ["1", "1"]);
  await open("topics/_mine/consumers");
  await see("No consumers");
});

test("configs take and show the units of the command line", async () => {
  const stored = async (name: string): Promise<string> => {
    const configs: { name: string; value: string }[] = JSON.parse(
      await cluster.send("GET", "/api/v1/topics/units/configs"),
    );
    return configs.find((of) => of.name === name)?.value ?? "";
  };
  await open("topics");
  await click("Create topic");
  await page.getByLabel("Name").fill("units");
  await page.getByLabel("Configs").fill("retention.ms=2w");
  await click("Create");
  await eventually(async () => assert.equal(await stored("retention.ms"), "1209600000"));
  await open("topics/units/configuration");
  for (const [name, typed, value, shown] of [
    ["retention.ms", "7d", "604800000", "7d"],
    ["retention.ms", "1 hour 30m", "5400000", "1h 30m"],
    ["retention.ms", "-1", "-1", "unlimited"],
    ["retention.bytes", "10 GiB", "10737418240", "10GiB"],
    ["segment.bytes", "100MB", "100000000", "100MB"],
    ["segment.bytes", "512m", "536870912", "512MiB"],
    ["segment.bytes", "1.5MiB", "1572864", "1536KiB"],
  ]) {
    await edit(name, typed);
    await row("Reset").getByText(`${shown} (${value})`).waitFor();
    assert.equal(await stored(name), value);
  }
  await edit("retention.bytes", "1.000MB");
  await page.getByRole("alert").getByText("1.000MB").waitFor();
  await click("Cancel");
});

test("a broker shows its disks, and its configs can be changed", async () => {
  await post("topics/t5/records", { value: "x".repeat(300 << 10) });
  await open("cluster");
  await page.getByRole("link", { name: "Broker 1" }).click();
  await row("data-1").waitFor();
  const shown = Number((await page.getByText(/^\s*\d+% of /).textContent())?.split("%")[0]);
  const { blocks, bfree, bavail } = statfsSync(tmpdir());
  assert.ok(Math.abs(shown - (100 * (blocks - bfree)) / (blocks - bfree + bavail)) < 2, "it is the share of `df`");
  const largest = page.getByRole("table").last().locator("tbody tr").first();
  await largest.getByRole("link", { name: "t5", exact: true }).waitFor();
  await largest.getByText(/^300\.\d KiB$/).waitFor();
  await page.getByRole("link", { name: "Configuration" }).click();
  await row("process.roles").getByText("needs a restart").waitFor();
  await edit("log.retention.ms", "3d");
  await row("3d (259200000)").getByText("broker").waitFor();
  await click("Reset");
  await click("Reset", page.getByRole("dialog"));
  await row("log.retention.ms").getByText("default").waitFor();
  await open("cluster/7");
  await see("No such broker");
});

test("subjects show their format and version, and versions are compared", async () => {
  const register = (...names: string[]): Promise<string> => {
    const fields = names.map((name) => ({ name, type: "int", default: 0 }));
    const schema = JSON.stringify({ type: "record", name: "R", fields });
    return cluster.send("POST", "/subjects/shape/versions", { schema });
  };
  await register("kept", "old");
  await register("kept", "new");
  await open("schemas");
  await click("Latest version");
  await shows("tbody td:not(:last-child)", ["shape", "AVRO", "BACKWARD", "2", "plain", "JSON", "BACKWARD", "1"]);
  await page.getByRole("link", { name: "shape" }).click();
  await page.getByLabel("Compare with").selectOption("1");
  await see("Changes from v1 to v2");
  await shows(".diff del pre", ['"name": "old",']);
  await shows(".diff ins pre", ['"name": "new",']);
});

test("without an authorizer, ACLs show no error", async () => {
  for (const route of ["acls", "topics/t0/acls"]) {
    await open(route);
    await page.reload();
    await see("ACLs are turned off");
    assert.equal(await page.getByRole("alert").count(), 0);
  }
});

test("a topic lists the ACLs that apply to it", async (context) => {
  const secured = await startBroker();
  context.after(secured.stop);
  await secured.send("POST", "/api/v1/topics", { name: "orders" });
  for (const [user, resource_name, pattern_type] of [
    ["ann", "ord", "prefixed"],
    ["bob", "other", "literal"],
  ]) {
    const acl = { principal: `User:${user}`, operation: "read", resource_type: "topic", resource_name, pattern_type };
    await secured.send("POST", "/api/v1/acls", acl);
  }
  await page.request.post(`${secured.url}/api/v1/session`, { data: { username: "admin", password: "pw" } });
  await page.goto(`${secured.url}/ui/#/topics/orders/acls`);
  await shows(FIRST_CELLS, ["User:ann"]);
  await click("Create ACL");
  await page.getByLabel("Principal").fill("User:cy");
  await click("Create");
  await shows(FIRST_CELLS, ["User:ann", "User:cy"]);
});
