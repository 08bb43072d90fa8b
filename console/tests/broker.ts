// A broker for the browser tests, with the super user `admin`.

import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { type Browser, chromium, type Page } from "playwright-core";

export interface Broker {
  url: string;
  /** The address of its Kafka listener. */
  kafka: string;
  /** Its process id. */
  pid: number;
  /** Starts a worker, as `admin`, that also runs the console's SQL. */
  startWorker: () => void;
  /** Deploys a script, a dataflow or a connector. */
  deploy: (file: string, text: string, pool?: string) => void;
  /** Starts `thalweg-flow run`. */
  run: (file: string, text: string) => ChildProcess;
  /** Sends a request as `admin`, and asserts that it succeeds. */
  send: (method: string, path: string, body?: unknown) => Promise<string>;
  stop: () => Promise<void>;
}

export async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

export const browserPath = (): string => execSync("command -v chromium").toString().trim();

export function launchBrowser(): Promise<Browser> {
  return chromium.launch({ executablePath: browserPath() });
}

/** Replaces the text of the SQL editor. */
export async function writeSql(page: Page, sql: string): Promise<void> {
  await page.getByRole("textbox", { name: "SQL" }).press("ControlOrMeta+a");
  await (sql ? page.keyboard.insertText(sql) : page.keyboard.press("Backspace"));
}

/** Runs `work` for each index below `count`, 32 at a time. */
export async function times(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  let next = 0;
  const lane = async (): Promise<void> => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: 32 }, lane));
}

/** `overrides` get the address of the Kafka listener. */
export async function startBroker(overrides?: (kafka: string) => string[]): Promise<Broker> {
  const directory = mkdtempSync(join(tmpdir(), "thalweg-console-"));
  const address = `127.0.0.1:${await freePort()}`;
  const kafka = `127.0.0.1:${await freePort()}`;
  const properties = [
    `listeners=SASL_PLAINTEXT://${kafka}`,
    "group.initial.rebalance.delay.ms=0",
    "transaction.state.log.num.partitions=1",
    `thalweg.metrics.listener=${address}`,
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:admin",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config=PlainLoginModule required user_admin=pw;",
    "offsets.topic.num.partitions=1",
    ...(overrides?.(kafka) ?? []),
  ];
  writeFileSync(join(directory, "server.properties"), properties.join("\n"));
  const options = ["start", "--data", "data", "--properties", "server.properties"];
  const child = spawn(process.env.THALWEG_BIN ?? "", options, { cwd: directory, stdio: ["ignore", "ignore", "pipe"] });
  let log = "";
  child.stderr.on("data", (text) => {
    log += text;
  });
  const children: ChildProcess[] = [child];
  const url = `http://${address}`;
  while (!(await fetch(`${url}/readyz?exclude=full-disk`).catch(() => undefined))?.ok) {
    assert.equal(child.exitCode, null, log);
    await setTimeout(50);
  }
  const login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=admin", "sasl.password=pw"];
  const connection = ["-b", kafka, ...login.flatMap((property) => ["-X", property])];
  const flow = process.env.THALWEG_FLOW_BIN ?? "";
  return {
    url,
    kafka,
    pid: child.pid ?? 0,
    startWorker: () => {
      children.push(spawn(flow, ["worker", "--console", "on", ...connection], { cwd: directory, stdio: "ignore" }));
    },
    deploy: (file, text, pool = "default") => {
      writeFileSync(join(directory, file), text);
      execFileSync(flow, ["deploy", file, "--allow-password", "--pool", pool, ...connection], { cwd: directory });
    },
    run: (file, text) => {
      writeFileSync(join(directory, file), text);
      const job = spawn(flow, ["run", file, ...connection], { cwd: directory, stdio: "ignore" });
      children.push(job);
      return job;
    },
    send: async (method, path, body) => {
      const headers = { authorization: `Basic ${btoa("admin:pw")}`, "content-type": "application/json" };
      const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
      const text = await response.text();
      assert.ok(response.ok, `${method} ${path}: ${text}`);
      return text;
    },
    stop: async () => {
      const running = children.filter((of) => of.kill("SIGKILL"));
      await Promise.all(running.map((of) => once(of, "exit")));
      rmSync(directory, { recursive: true });
    },
  };
}
