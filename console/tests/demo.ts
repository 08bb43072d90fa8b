// `thalweg dev --demo` on free ports.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { freePort } from "./broker.js";

export interface Demo {
  url: string;
  /** The address of its Kafka listener. */
  kafka: string;
  /** The link to the live result, once it is printed. */
  link: Promise<string>;
  stop: () => Promise<void>;
}

export async function startDemo(): Promise<Demo> {
  const ports = new Set<number>();
  while (ports.size < 3) ports.add(await freePort());
  const [kafka, http, postgres] = ports;
  const data = mkdtempSync(join(tmpdir(), "thalweg-console-"));
  const options = {
    data,
    port: kafka,
    "http-port": http,
    "postgres-port": postgres,
    worker: process.env.THALWEG_FLOW_BIN,
  };
  const words = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const dev = spawn(process.env.THALWEG_BIN ?? "", ["dev", "--demo", ...words], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const printedLink = async (): Promise<string> => {
    for await (const line of createInterface(dev.stdout)) {
      const link = line.match(/Live result +(\S+)/)?.[1];
      if (link) return link;
    }
    return assert.fail("the demo has ended without a link");
  };
  return {
    url: `http://127.0.0.1:${http}`,
    kafka: `127.0.0.1:${kafka}`,
    link: printedLink(),
    stop: async () => {
      if (dev.kill("SIGTERM")) await once(dev, "exit");
      rmSync(data, { recursive: true });
    },
  };
}
