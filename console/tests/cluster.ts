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

export interface Cluster {
  /** The HTTP address of node 1. */
  url: string;
  /** Sends a request to node 1, and asserts that it succeeds. A string is sent as it is. */
  send: (method: string, path: string, body?: unknown) => Promise<string>;
  post: (route: string, body: unknown) => Promise<string>;
  /** Runs `thalweg` against node 1. */
  command: (...words: string[]) => void;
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
    await Promise.all(nodes.map((of) => kill(of.id)));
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
  const command = (...words: string[]): void =>
    void execFileSync(process.env.THALWEG_BIN ?? "", ["-b", `127.0.0.1:${nodes[0].kafka}`, ...words]);
  return { url, send, command, post: (route, body) => send("POST", `/api/v1/${route}`, body), kill, start };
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
