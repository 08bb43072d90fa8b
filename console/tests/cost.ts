// What the broker pays for HTTP: CPU time per schema lookup, and latency of Kafka clients beside an open console.

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { freePort, launchBrowser, startBroker, times } from "./broker.js";

const SCHEMAS = 1000;
const LOOKUPS = 30_000;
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
  return { schema: JSON.stringify({ type: "record", name: `Record${n % SCHEMAS}`, fields }) };
}

const plain = `127.0.0.1:${await freePort()}`;
const broker = await startBroker((kafka) => [
  `listeners=SASL_PLAINTEXT://${kafka},PLAINTEXT://${plain}`,
  "super.users=User:admin;User:ANONYMOUS",
]);
const browser = await launchBrowser();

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
  const lookups: Record<string, (n: number) => Promise<string>> = {
    "by id": (n) => broker.send("GET", `/schemas/ids/${1 + (n % SCHEMAS)}`),
    "latest version": (n) => broker.send("GET", `/subjects/s${n % SCHEMAS}/versions/latest`),
    "by schema": (n) => broker.send("POST", `/subjects/s${n % SCHEMAS}`, schema(n)),
  };
  for (const [name, lookUp] of Object.entries(lookups)) {
    const before = cpuSeconds(broker.pid);
    await times(LOOKUPS, lookUp);
    console.log(`lookups ${name}: ${(LOOKUPS / (cpuSeconds(broker.pid) - before)).toFixed(0)} per CPU second`);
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
