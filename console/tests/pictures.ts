// Renews the pictures of the manual, from `thalweg dev --demo`.

import { setTimeout } from "node:timers/promises";
import type { Page } from "playwright-core";
import { launchBrowser, writeSql } from "./broker.js";
import { startDemo } from "./demo.js";

const IMAGES = "../docs/images";
/** The time axis of the charts. */
const CHARTED_MS = 58_000;

const QUERY = "SELECT product, sum(quantity) AS sold\nFROM orders\nGROUP BY product\nORDER BY sold DESC;";

const demo = await startDemo();
const browser = await launchBrowser();

async function show(route: string, width: number, height: number): Promise<Page> {
  const page = await browser.newPage({ viewport: { width, height }, timezoneId: "UTC", reducedMotion: "reduce" });
  await page.goto(`${demo.url}/ui/#/${route}`);
  return page;
}

async function run(page: Page, sql: string): Promise<void> {
  await writeSql(page, sql);
  await page.getByRole("button", { name: "Run", exact: true }).click();
  await page.getByText("Finished").waitFor();
  await page.mouse.move(0, 0);
}

try {
  await demo.link;
  // The rate is that of the last ten seconds.
  await setTimeout(12_000);
  const job = await show("jobs/totals", 1160, 720);
  await setTimeout(CHARTED_MS);
  const running = await job.locator("main").screenshot();

  const query = await show("sql", 770, 720);
  await query.locator(".cm-editor").waitFor();
  // The editor can be resized, and the picture has no room for the catalog.
  await query.evaluate(() => {
    document.querySelector<HTMLElement>(".sql-editor")?.style.setProperty("height", "110px");
    document.querySelector<HTMLElement>(".catalog")?.style.setProperty("display", "none");
  });
  await run(query, QUERY);
  const halves = [await query.screenshot(), running];
  const both = await browser.newPage({ viewport: { width: 770 + 953, height: 720 } });
  const images = halves.map(
    (png) => `<img style="border-right: 1px solid #dfe5e8" src="data:image/png;base64,${png.toString("base64")}">`,
  );
  await both.setContent(`<body style="margin: 0; display: flex; align-items: start">${images.join("")}`);
  await both.screenshot({ path: `${IMAGES}/console-job.png` });

  const sql = await show("sql", 1280, 800);
  await run(sql, QUERY);
  await sql.screenshot({ path: `${IMAGES}/console-sql.png` });

  const records = await show("topics/orders", 1280, 720);
  await records.locator(".records summary").nth(1).click();
  await records.locator(".sparkline polyline").waitFor({ state: "attached" });
  await records.screenshot({ path: `${IMAGES}/console.png` });
} finally {
  await browser.close();
  await demo.stop();
}
