// Brokers with the default settings, so without users or ACLs, and a page on them that fails its test on any script error.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { Locator, Page } from "playwright-core";
import { freePort, launchBrowser } from "./broker.js";

const PATIENCE_MS = 90_000;
/** The worker's place among the running nodes. */
const WORKER = 0;

export interface Cluster {
  /** The HTTP address of node 1. */
  url: string;
  /** The address of its Kafka listener. */
  kafka: string;
  /** Sends a request to node 1, and asserts that it succeeds. A string is sent as it is. */
  send: (method: string, path: string, body?: unknown) => Promise<string>;
  post: (route: string, body: unknown) => Promise<string>;
  /** Runs `thalweg` against node 1, and returns its output. */
  command: (...words: string[]) => string;
  /** The same, with an input. */
  feed: (input: string, ...words: string[]) => string;
  /** Starts a worker that also runs the console's SQL. */
  startWorker: () => void;
  /** Sends a signal to a node. */
  signal: (id: number, name: NodeJS.Signals) => void;
  /** Nodes count from 1. */
  kill: (id: number) => Promise<void>;
  start: (id: number) => Promise<void>;
}

/** Repeats `check` until it does not throw. */
export async function eventually(check: () => Promise<unknown>): Promise<void> {
  for (const deadline = Date.now() + PATIENCE_MS; ; await setTimeout(100)) {
    try {
      await check();
      return;
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** The nodes run until the tests of the file end. */
export async function startCluster(size: number, settings: string[] = []): Promise<Cluster> {
  const directory = mkdtempSync(join(tmpdir(), "thalweg-console-"));
  const nodes: { id: number; http: number; kafka: number; peers: number }[] = [];
  const ports = new Set<number>();
  while (ports.size < 3 * size) ports.add(await freePort());
  for (let id = 1; id <= size; id++) {
    const [http, kafka, peers] = [...ports].slice(3 * id - 3);
    nodes.push({ id, http, kafka, peers });
  }
  const running = new Map<number, ChildProcess>();
  const start = async (id: number): Promise<void> => {
    const { http, kafka, peers } = nodes[id - 1];
    const properties = [
      `node.id=${id}`,
      "process.roles=broker,controller",
      `listeners=PLAINTEXT://127.0.0.1:${kafka},CONTROLLER://127.0.0.1:${peers}`,
      "controller.listener.names=CONTROLLER",
      `controller.quorum.voters=${nodes.map((of) => `${of.id}@127.0.0.1:${of.peers}`)}`,
      `thalweg.metrics.listener=127.0.0.1:${http}`,
      "offsets.topic.num.partitions=1",
      ...settings,
    ];
    writeFileSync(join(directory, `${id}.properties`), properties.join("\n"));
    const options = ["start", "--data", `data-${id}`, "--properties", `${id}.properties`];
    const child = spawn(process.env.THALWEG_BIN ?? "", options, {
      cwd: directory,
      stdio: ["ignore", "ignore", "pipe"],
    });
    running.set(id, child);
    let log = "";
    child.stderr.on("data", (text) => {
      log += text;
    });
    while (!(await fetch(`http://127.0.0.1:${http}/readyz?exclude=full-disk`).catch(() => undefined))?.ok) {
      assert.equal(child.exitCode, null, log);
      await setTimeout(50);
    }
  };
  const kill = async (id: number): Promise<void> => {
    const child = running.get(id);
    if (child?.kill("SIGKILL")) await once(child, "exit");
  };
  after(async () => {
    await Promise.all([...running.keys()].map(kill));
    rmSync(directory, { recursive: true });
  });
  await Promise.all(nodes.map((of) => start(of.id)));
  const url = `http://127.0.0.1:${nodes[0].http}`;
  const send = async (method: string, path: string, body?: unknown): Promise<string> => {
    const headers = { "content-type": "application/json" };
    const response = await fetch(url + path, {
      method,
      headers,
      body: typeof body === "string" ? body : JSON.stringify(body),
    });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${path}: ${text}`);
    return text;
  };
  const bootstrap = ["-b", `127.0.0.1:${nodes[0].kafka}`];
  const feed = (input: string, ...words: string[]): string =>
    execFileSync(process.env.THALWEG_BIN ?? "", [...bootstrap, ...words], {
      input,
      maxBuffer: 1 << 28,
      stdio: "pipe",
    }).toString();
  const startWorker = (): void => {
    const options = ["worker", "--console", "on", ...bootstrap];
    running.set(WORKER, spawn(process.env.THALWEG_FLOW_BIN ?? "", options, { cwd: directory, stdio: "ignore" }));
  };
  return {
    url,
    kafka: bootstrap[1],
    send,
    feed,
    command: (...words) => feed("", ...words),
    post: (route, body) => send("POST", `/api/v1/${route}`, body),
    startWorker,
    signal: (id, name) => running.get(id)?.kill(name),
    kill,
    start,
  };
}

export interface Team extends Cluster {
  /** Gives a user rights such as `read topic shop`. The name of a topic is a prefix. */
  grant: (user: string, ...rights: string[]) => Promise<void>;
  /** Loads the console as a user, whom it creates. Without a name, it is the super user. */
  signIn: (page: Page, user?: string) => Promise<void>;
}

/** Three nodes with ACLs. Clients without credentials, such as the test itself, are super users. */
export async function startTeam(settings: string[] = []): Promise<Team> {
  const cluster = await startCluster(3, [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    ...settings,
  ]);
  const grant = async (user: string, ...rights: string[]): Promise<void> => {
    for (const [operation, resource_type, resource_name = "kafka-cluster"] of rights.map((it) => it.split(" "))) {
      const pattern_type = resource_type === "topic" && !resource_name.startsWith("_") ? "prefixed" : "literal";
      await cluster.post("acls", { principal: `User:${user}`, operation, resource_type, resource_name, pattern_type });
    }
  };
  const signIn = async (page: Page, username?: string): Promise<void> => {
    await page.goto("about:blank");
    await page.context().clearCookies();
    if (username) {
      await cluster.send("PUT", `/api/v1/users/${username}`, { password: "pw" });
      const data = { username, password: "pw" };
      await eventually(async () =>
        assert.ok((await page.request.post(`${cluster.url}/api/v1/session`, { data })).ok()),
      );
    }
    await page.goto(`${cluster.url}/ui/`);
    await page.getByText(`User:${username ?? "ANONYMOUS"}`).waitFor();
  };
  await eventually(() => cluster.send("PUT", "/api/v1/users/reader", { password: "pw" }));
  return { ...cluster, grant, signIn };
}

/** Numbers from 0 to below `limit`, which are the same for the same seed. */
export function seeded(seed: number): (limit: number) => number {
  let state = seed;
  return (limit) => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((state / 2 ** 32) * limit);
  };
}

/** Exports what the page shows, and returns the path of the file. */
export async function exportFrom(page: Page, format: string, limit?: number): Promise<string> {
  await page.getByRole("button", { name: "Export", exact: true }).click();
  await page.getByLabel("Format").selectOption(format);
  if (limit) await page.getByLabel(/^Only the/).fill(String(limit));
  const downloaded = page.waitForEvent("download");
  await page.getByRole("button", { name: "Download" }).click();
  return (await downloaded).path();
}

export interface Visit {
  page: Page;
  open: (route: string) => Promise<unknown>;
  see: (text: string | RegExp) => Promise<void>;
  row: (text: string) => Locator;
  click: (name: string, within?: Locator) => Promise<void>;
  /** Waits until the elements of a selector have exactly these texts. */
  shows: (selector: string, texts: string[]) => Promise<void>;
}

export async function visit({ url }: { url: string }): Promise<Visit> {
  const browser = await launchBrowser();
  const page = await browser.newPage({ timezoneId: "UTC" });
  page.setDefaultTimeout(PATIENCE_MS);
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => {
    if (message.text().includes("Content Security Policy")) problems.push(message.text());
  });
  afterEach(() => assert.deepEqual(problems.splice(0), []));
  after(() => browser.close());
  return {
    page,
    open: (route) => page.goto(`${url}/ui/#/${route}`),
    see: (text) => page.getByText(text).first().waitFor(),
    row: (text) => page.getByRole("row").filter({ hasText: text }),
    click: (name, within = page.locator("body")) => within.getByRole("button", { name, exact: true }).click(),
    shows: (selector, texts) =>
      eventually(async () => {
        const found = await page.locator(selector).allTextContents();
        assert.deepEqual(
          found.map((text) => text.trim()),
          texts,
        );
      }),
  };
}
