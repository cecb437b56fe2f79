// Takes the README's screenshot from `tidewater demo`.

import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "@playwright/test";
import { launchOptions, logIn, open } from "../tests/support/browser";
import { Processes } from "../tests/support/processes";

/** Long enough for the charts to fill, and for the workload to outweigh the initial load. */
const WORKLOAD_MS = 180_000;

const browser = await chromium.launch(launchOptions);
const processes = new Processes();
try {
  const {
    groups: [url = ""],
  } = await processes.start("demo --port 0 --status-port 0", /Open (http:\S+) and/);
  await sleep(WORKLOAD_MS);
  const page = await browser.newPage({ viewport: { width: 1440, height: 940 }, deviceScaleFactor: 1.5 });
  await logIn(page, url);
  await open(page, "Overview");
  await page.locator("canvas").last().waitFor();
  await page.screenshot({ path: "../../../docs/images/dashboard.png" });
} finally {
  await Promise.all([browser.close(), processes.stop()]);
}
