// An action runs once, and its dialog is true. On three nodes, for a user who has only the rights that the controls need.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { before, test } from "node:test";
import type { Locator } from "playwright-core";
import { startBroker, writeSql } from "./broker.js";
import { eventually, startTeam, visit } from "./cluster.js";

const team = await startTeam();
const { post } = team;
const { page, open, see, row, click, shows } = await visit(team);
const dialog = page.getByRole("dialog");

const MODULES = "../smartmodule-host/tests/modules";

/** The requests of the page that can change something. */
const changes: string[] = [];
page.on("request", (request) => {
  const body = request.postDataBuffer()?.toString() ?? "";
  if (request.method() === "GET" || /"dry_run":true|"sql":"(SHOW|SELECT|DESCRIBE)/.test(body)) return;
  changes.push(`${request.method()} ${new URL(request.url()).pathname}`);
});

const button = (name: string, within = page.locator("main")): Locator =>
  within.getByRole("button", { name, exact: true });

/** Activates a control several times, without looking at what appears meanwhile. */
const REPETITIONS: Record<string, (control: Locator) => Promise<void>> = {
  click: async (control) => {
    await control.hover();
    const box = await control.boundingBox();
    assert.ok(box);
    await page.mouse.dblclick(box.x + box.width / 2, box.y + box.height / 2);
    // A slow double click counts as two single ones.
    await page.mouse.down();
    await page.mouse.up();
  },
  key: async (control) => {
    await control.press("Enter");
    await page.keyboard.press("Enter");
    for (let held = 0; held < 3; held++) await page.keyboard.down("Enter");
    await page.keyboard.up("Enter");
  },
};

interface Control {
  route: string;
  /** A text in the row of its button. */
  row?: string;
  /** The button that opens the dialog, and those in it. Only the last changes something. */
  buttons: string[];
  fields?: Record<string, string>;
  prepare?: () => Promise<unknown>;
  outcome: string;
}

/** Every control that changes something. Each leaves what the later ones need. */
function controls(name: string): Control[] {
  const topic = `topics/${name}`;
  const job = `${name}_job`;
  const script = (call: string) => () => writeSql(page, `CREATE TABLE ${job} AS SELECT ${call}(a) AS a FROM shop_t`);
  const schema = (...names: string[]): string =>
    JSON.stringify({ type: "record", name: "R", fields: names.map((name) => ({ name, type: "int", default: 0 })) });
  return [
    { route: "topics", buttons: ["Create topic", "Create"], fields: { Name: name }, outcome: "Created topic" },
    { route: topic, buttons: ["Produce", "Produce"], fields: { Value: "once" }, outcome: "at offset 0" },
    {
      route: `${topic}/configuration?search=max.message`,
      buttons: ["Edit", "Save"],
      fields: { Value: "2MiB" },
      outcome: "Saved",
    },
    { route: `${topic}/configuration?search=max.message`, buttons: ["Reset", "Reset"], outcome: "Reset max.message" },
    {
      route: "cluster/2/configuration?search=balancer.interval",
      buttons: ["Edit", "Save"],
      fields: { Value: "1.5h" },
      outcome: "Saved",
    },
    {
      route: "cluster/3/configuration?search=balancer.interval",
      buttons: ["Reset", "Reset"],
      outcome: "Reset thalweg",
    },
    {
      route: "groups/shop",
      prepare: () => post("groups/shop/reset", { to: "latest", topic: name }),
      buttons: ["Reset offsets", "Preview", "Reset"],
      outcome: "Reset 1 offset",
    },
    { route: "groups/shop", buttons: ["Delete", "Delete"], outcome: "Deleted group" },
    { route: topic, buttons: ["Delete records", "Preview", "Delete 1 record"], outcome: "Deleted 1 record." },
    {
      route: "smartmodules",
      buttons: ["Upload module", "Upload"],
      fields: { Name: name, "WebAssembly file": `${MODULES}/filter.wasm.gz` },
      outcome: "Stored",
    },
    {
      route: "views",
      buttons: ["Create view", "Create"],
      fields: { Name: `${name}_view`, "Source topic": name, Transforms: name },
      outcome: "Created view",
    },
    { route: `${topic}_view`, buttons: ["Delete view", "Delete"], outcome: "Deleted view" },
    { route: "smartmodules", buttons: ["Delete", "Delete"], outcome: "Deleted SmartModule" },
    { route: topic, buttons: ["Delete topic", "Delete"], outcome: "Deleted topic" },
    {
      route: "schemas",
      buttons: ["Register schema", "Register"],
      fields: { Subject: name, Definition: schema("a") },
      outcome: "schema id",
    },
    {
      route: `schemas/${name}`,
      buttons: ["New version", "Register"],
      fields: { Definition: schema("a", "b") },
      outcome: "schema id",
    },
    { route: `schemas/${name}`, buttons: ["Compatibility", "Save"], outcome: "Saved" },
    { route: `schemas/${name}`, buttons: ["Delete", "Delete"], outcome: "Deleted subject" },
    { route: "users", buttons: ["Create user", "Create"], fields: { Name: name, Password: "a" }, outcome: "Set the" },
    {
      route: "users",
      buttons: ["Create user", "Create", "Replace the password"],
      fields: { Name: name, Password: "b" },
      outcome: "Set the",
    },
    { route: "users", row: name, buttons: ["Change password", "Save"], fields: { Password: "c" }, outcome: "Set the" },
    {
      route: "acls",
      buttons: ["Create ACL", "Create"],
      fields: { Principal: `User:${name}`, "Resource name": "x" },
      outcome: "Created",
    },
    { route: "acls", row: `User:${name}`, buttons: ["Delete", "Delete"], outcome: "Deleted" },
    { route: "users", row: name, buttons: ["Delete", "Delete"], outcome: "Deleted user" },
    { route: "sql", prepare: script("min"), buttons: ["Deploy as job", "Deploy"], outcome: "Deployed" },
    {
      route: "sql",
      prepare: script("max"),
      buttons: ["Deploy as job", "Plan", "Deploy"],
      fields: { "Replace a job": "on" },
      outcome: "Deployed",
    },
    { route: `jobs/${job}`, buttons: ["Pause", "Pause"], outcome: "Paused" },
    { route: `jobs/${job}`, buttons: ["Resume", "Resume"], outcome: "starts again" },
    { route: `jobs/${job}`, buttons: ["Restart", "Restart"], outcome: "starts again" },
    { route: `jobs/${job}`, buttons: ["Delete", "Delete"], outcome: "Deleted job" },
    { route: "balance", row: "Broker 3", buttons: ["Maintenance", "Confirm"], outcome: "hands over" },
    { route: "balance", row: "Broker 3", buttons: ["End maintenance", "Confirm"], outcome: "Ended" },
    {
      route: "balance",
      row: "Broker 3",
      buttons: ["Drain", "Plan", "Start"],
      fields: { "Allow fewer replicas": "on" },
      outcome: "Started",
    },
    { route: "balance", row: "Broker 3", buttons: ["End drain", "Confirm"], outcome: "Ended" },
    { route: "balance", prepare: () => slowMove(name), buttons: ["Rebalance", "Plan", "Start"], outcome: "Started" },
    { route: "balance", buttons: ["Cancel rebalance", "Confirm"], outcome: "Canceled" },
  ];
}

const throttle = (value: string | null): Promise<string> =>
  team.send("PATCH", "/api/v1/brokers/1/configs", { "thalweg.balancer.bytes.per.second": value });

/** Gives a rebalance more than it can finish. */
async function slowMove(name: string): Promise<void> {
  await throttle("1024");
  await post("topics", { name: `${name}_slow`, partitions: 1, replication_factor: 1 });
  for (let count = 0; count < 4; count++) await post(`topics/${name}_slow/records`, { value: "x".repeat(500_000) });
}

async function fill(fields: Record<string, string> = {}): Promise<void> {
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(new RegExp(`^\\s*${label}`));
    if (value === "on") await field.check();
    else await (value.startsWith(MODULES) ? field.setInputFiles(value) : field.fill(value));
  }
}

async function submit(opener: Locator, verb: string, fields?: Record<string, string>): Promise<void> {
  await opener.click();
  await fill(fields);
  await click(verb, dialog);
}

before(async () => {
  const ofWorkers = ["_flow-jobs", "_flow-status", "_flow-queries"].map((topic) => `all topic ${topic}`);
  await team.grant("operator", "all cluster", "all topic shop", "all group *", "all transactional_id *", ...ofWorkers);
  await post("acls", {
    principal: "User:operator",
    operation: "all",
    resource_type: "topic",
    resource_name: "_flow-shop",
    pattern_type: "prefixed",
  });
  team.startWorker();
  await eventually(async () => assert.match(await post("sql", { sql: "SELECT 1" }), /"done"/));
  const sql = "CREATE TABLE shop_t (id INT PRIMARY KEY, a INT); INSERT INTO shop_t VALUES (1, 4)";
  assert.match(await post("sql", { sql }), /"done"/);
  await team.signIn(page, "operator");
});

test("Run applies an UPDATE once, and asks before it repeats one", async () => {
  const value = async (): Promise<string | undefined> =>
    /"rows":\[\["(\d+)"/.exec(await post("sql", { sql: "SELECT a FROM shop_t" }))?.[1];
  const shortcut = async (): Promise<void> => {
    for (let count = 0; count < 3; count++) await page.keyboard.press("Control+Enter");
  };
  let expected = 4;
  for (const repeat of [...Object.values(REPETITIONS), shortcut]) {
    await page.goto("about:blank");
    await open("sql");
    await writeSql(page, "UPDATE shop_t SET a = a + 100");
    await repeat(button("Run"));
    await see(/^Finished$/);
    if (!(await dialog.isVisible())) await repeat(button("Run"));
    await dialog.getByText("has made its changes already").waitFor();
    expected += 100;
    assert.equal(await value(), String(expected));
  }
  await REPETITIONS.click(button("Run again", dialog));
  await eventually(async () => assert.equal(await value(), String(expected + 100)));
  assert.equal(changes.splice(0).length, 4);
});

for (const [how, repeat] of Object.entries(REPETITIONS)) {
  test(`a repeated ${how} on every control makes one change, and none before the last step`, async (context) => {
    changes.length = 0;
    context.after(async () => {
      await team.send("DELETE", `/api/v1/topics/shop_${how}_slow`);
      await throttle(null);
    });
    for (const control of controls(`shop_${how}`)) {
      const [opener, ...steps] = control.buttons;
      const what = `${control.route}: ${control.buttons}`;
      await page.goto("about:blank");
      await open(control.route);
      await control.prepare?.();
      await repeat(button(opener, control.row ? row(control.row) : undefined));
      await dialog.waitFor();
      await fill(control.fields);
      for (const step of steps) {
        await button(step, dialog).waitFor();
        assert.deepEqual(changes, [], what);
        await repeat(button(step, dialog));
      }
      await page.locator(".last-outcome", { hasText: control.outcome }).or(dialog.getByRole("alert")).waitFor();
      assert.deepEqual(await dialog.getByRole("alert").allTextContents(), [], what);
      assert.equal(changes.splice(0).length, 1, what);
    }
  });
}

test("the dialogs of a view's transforms name the exposure, and a module says which version runs", async () => {
  const upload = async (file: string): Promise<void> => {
    const body = readFileSync(`${MODULES}/${file}.wasm.gz`);
    assert.ok((await fetch(`${team.url}/api/v1/smartmodules/letters?replace=true`, { method: "PUT", body })).ok);
  };
  await upload("filter");
  await post("topics", { name: "shop_cards" });
  await post("topics", { name: "shop_masked", configs: { "view.source": "shop_cards", "view.transforms": "letters" } });
  await open("smartmodules");
  await submit(button("Upload module"), "Upload", { Name: "letters", "WebAssembly file": `${MODULES}/map.wasm.gz` });
  await see("check “Replace an existing module”");
  await fill({ "Replace an existing": "on" });
  await click("Upload", dialog);
  await see("shop_masked runs the earlier version");
  await page.getByRole("link", { name: "edit and save its transforms" }).click();
  await click("Reset", row("view.transforms"));
  await dialog.getByText("sees all records of its source, unmasked").waitFor();
  await click("Cancel");
  await submit(button("Edit", row("view.transforms")), "Save");
  await see("Saved view.transforms");
  await open("smartmodules");
  await row("letters").getByRole("link", { name: "shop_masked" }).waitFor();
});

test("Produce says that a transform has filtered the record, and creates no topic", async () => {
  await post("topics", { name: "shop_strict", configs: { "produce.transforms": "filter-json(field: id, below: 5)" } });
  await open("topics/shop_strict");
  await submit(button("Produce"), "Produce", { Value: '{"id":9}' });
  await see("a transform of the topic has filtered it out");
  await click("Produce");
  await team.send("DELETE", "/api/v1/topics/shop_strict");
  await see("No such topic");
  await click("Produce", dialog);
  await dialog.getByRole("alert").getByText("does not exist").waitFor();
  await click("Cancel");
  assert.doesNotMatch(await team.send("GET", "/api/v1/topics"), /shop_strict/);
});

test("only settings that can change offer Edit, and what the list prints is accepted", async () => {
  for (const [name, actions] of Object.entries({
    "num.io.threads": "has no effect",
    listeners: "needs a restart",
    "ssl.keystore.type": "needs a restart",
    "min.insync.replicas": "Edit",
    "thalweg.balancer.mode": "Edit",
  })) {
    await open(`cluster/1/configuration?search=${name}`);
    await shows(`tr:has(td:text-is("${name}")) .buttons`, [actions]);
  }
  await submit(button("Edit"), "Save", { Value: "off" });
  await see("Saved thalweg.balancer.mode");
  await open("balance");
  await page.locator(".stats").getByText("off").waitFor();

  await open("topics/shop_cards/configuration?search=retention.ms");
  const retention = page.locator('tr:has(td:text-is("retention.ms"))');
  for (const [Value, shown] of [
    ["1.5d", "1d 12h (129600000)"],
    ["unlimited", "unlimited (-1)"],
  ]) {
    await submit(button("Edit", retention), "Save", { Value });
    await retention.getByText(shown).waitFor();
  }
  await submit(button("Edit", retention), "Save", { Value: "soon" });
  await dialog.getByRole("alert").getByText("give a whole number, or a duration").waitFor();
  await click("Cancel");
});

test("every config that offers Edit takes its own value", async () => {
  type Config = { name: string; value: string | null; read_only: boolean; has_effect: boolean };
  await post("topics", { name: "shop_configs" });
  for (const route of ["brokers/2", "topics/shop_configs", "topics/shop_masked"].map((it) => `/api/v1/${it}/configs`)) {
    const all: Config[] = JSON.parse(await team.send("GET", route));
    const editable = all.filter((of) => of.has_effect && !of.read_only && of.value !== null);
    assert.ok(editable.length > 0);
    for (const { name, value } of editable) await team.send("PATCH", route, { [name]: value });
  }
});

test("errors in what a user types or asks for are put into words", async (context) => {
  const options = ["-b", team.kafka, "consume", "shop_cards", "--group", "shop_busy", "--follow"];
  const consumer = spawn(process.env.THALWEG_BIN ?? "", options, { stdio: "ignore" });
  context.after(() => consumer.kill("SIGKILL"));
  await open("groups/shop_busy");
  await see("Stable");
  await submit(button("Delete"), "Delete");
  await dialog.getByText(/the group has active members: stop its consumers first$/).waitFor();
  await click("Cancel");
  await open("topics");
  await submit(button("Create topic"), "Create", { Name: "shop_many", Partitions: "99999999999" });
  await shows("dialog [role=alert]", ["The number 99999999999 is out of range."]);
  await click("Cancel");
  await open("schemas");
  await submit(button("Register schema"), "Register", { Subject: "shop_cards-value", Definition: '{"type": ' });
  await dialog.getByText("the text is not valid JSON at line 1").waitFor();
  await fill({ Definition: '"int"' });
  await click("Register", dialog);
  await see("has the schema id");
  await open("topics/shop_cards");
  await click("Produce");
  await see("Encode this JSON");
  await fill({ Value: "{a: 1}" });
  await click("Produce", dialog);
  await dialog.getByText("the text is not valid JSON at line 1").waitFor();
  await click("Cancel");
});

test("a user's link lists only that user's ACLs, and no width cuts a button", async (context) => {
  await team.grant("reader", "read topic a");
  await team.grant("reader2", "read topic b");
  await open("users");
  await row("reader").getByRole("link").click();
  await shows("tbody td:first-child", ["User:reader"]);

  context.after(() => page.setViewportSize({ width: 1280, height: 720 }));
  await post("brokers/3/drain", { fewer_replicas: true });
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 720 });
    for (const route of ["balance", "users", "acls", "smartmodules", "topics/shop_masked/configuration"]) {
      await page.goto("about:blank");
      await open(route);
      await page.locator("td.buttons > button").first().waitFor();
      const cut = await page
        .locator("td.buttons > button")
        .evaluateAll((all) =>
          all
            .filter(
              (it) => it.getBoundingClientRect().right > (it.closest(".card")?.getBoundingClientRect().right ?? 0),
            )
            .map((it) => it.textContent),
        );
      assert.deepEqual(cut, [], `${route} at ${width}`);
    }
  }
});

test("the dialogs say that a password in the properties file stays valid", async (context) => {
  const secured = await startBroker();
  context.after(secured.stop);
  await page.request.post(`${secured.url}/api/v1/session`, { data: { username: "admin", password: "pw" } });
  await page.goto(`${secured.url}/ui/#/users`);
  await submit(button("Create user"), "Create", { Name: "admin", Password: "other" });
  await dialog.getByText("properties file, which stays valid").waitFor();
  await click("Add a second password");
  await click("Delete", row("admin"));
  await dialog.getByText("properties file, which stays valid").waitFor();
  assert.doesNotMatch((await dialog.textContent()) ?? "", /no longer sign in/);
});
