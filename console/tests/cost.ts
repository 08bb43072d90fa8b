// What the broker pays for HTTP: CPU time per schema lookup, and latency of Kafka clients beside an open console.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { freePort, launchBrowser, startBroker, times } from "./broker.js";

const SCHEMAS = 1000;
const ROUNDS = Number(process.env.THALWEG_BENCH_ROUNDS ?? 9);
const CLOCK_TICKS_PER_SECOND = 100;

/** Each open page, and a text that only its data brings. */
const PAGES = { cluster: "Records written", topics: "bench" };

function cpuSeconds(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  return (Number(fields[11]) + Number(fields[12])) / CLOCK_TICKS_PER_SECOND;
}

function median(values: number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? Number.NaN;
}

function schema(n: number): { schema: string } {
  const fields = Array.from({ length: 10 }, (_, field) => ({ name: `field${field}`, type: "string" }));
  return { schema: JSON.stringify({ type: "record", name: `Record${n}`, fields }) };
}

const plain = `127.0.0.1:${await freePort()}`;
const broker = await startBroker((kafka) => [
  `listeners=SASL_PLAINTEXT://${kafka},PLAINTEXT://${plain}`,
  "super.users=User:admin;User:ANONYMOUS",
]);
const browser = await launchBrowser();

/** Keeps the broker busy with requests for each schema `n` in turn, given as Lua arguments of `wrk.format`. Returns their number. */
async function lookUp(request: string): Promise<number> {
  const script = fileURLToPath(new URL("lookups.lua", import.meta.url));
  writeFileSync(script, `local n = 0\nfunction request() n = (n + 1) % ${SCHEMAS}; return wrk.format(${request}) end`);
  const headers = [`Authorization: Basic ${btoa("admin:pw")}`, "Content-Type: application/json"];
  const options = ["-t1", "-c32", "-d5", "-s", script, ...headers.flatMap((of) => ["-H", of]), broker.url];
  const { stdout } = await promisify(execFile)("wrk", options);
  assert.doesNotMatch(stdout, /Non-2xx|Socket errors/);
  return Number(/(\d+) requests in/.exec(stdout)?.[1]);
}

/** Each run needs an empty topic. */
let runs = 0;

async function load(command: string): Promise<string> {
  const options = ["--brokers", plain, "--topic", `bench-${runs}`, "--rate", "2e6", "--seconds", "4"];
  return (await promisify(execFile)(process.env.THALWEG_BENCH_LOAD ?? "", [command, ...options])).stdout;
}

async function p99(): Promise<number> {
  runs++;
  await load("create");
  return JSON.parse(await load("latency")).latency_us.p99 / 1000;
}

try {
  await times(SCHEMAS, (n) => broker.send("POST", `/subjects/s${n}/versions`, schema(n)));
  const lookups = {
    "by id": '"GET", "/schemas/ids/" .. (n + 1)',
    "latest version": '"GET", "/subjects/s" .. n .. "/versions/latest"',
    "by schema": `"POST", "/subjects/s" .. n, nil, (([[${JSON.stringify(schema(0))}]]):gsub("Record0", "Record" .. n))`,
  };
  for (const [name, request] of Object.entries(lookups)) {
    const before = cpuSeconds(broker.pid);
    const count = await lookUp(request);
    console.log(`lookups ${name}: ${(count / (cpuSeconds(broker.pid) - before)).toFixed(0)} per CPU second`);
  }

  await p99();
  const page = await browser.newPage();
  await page.request.post(`${broker.url}/api/v1/session`, { data: { username: "admin", password: "pw" } });
  for (const [route, text] of Object.entries(PAGES)) {
    const [closed, open]: [number[], number[]] = [[], []];
    for (let round = 0; round < ROUNDS; round++) {
      await page.goto("about:blank");
      closed.push(await p99());
      await page.goto(`${broker.url}/ui/#/${route}`);
      await page.locator("main", { hasText: text }).waitFor();
      open.push(await p99());
    }
    const ratio = median(open.map((ms, round) => ms / (closed[round] ?? Number.NaN)));
    console.log(`p99 with ${route} open: ${median(open)} ms, closed: ${median(closed)} ms, ratio ${ratio.toFixed(2)}`);
  }
} finally {
  await Promise.all([browser.close(), broker.stop()]);
}
