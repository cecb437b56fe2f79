import { expect } from "@playwright/test";
import type { Output } from "../src/api/rows";
import { card, logIn, open } from "./support/browser";
import { test } from "./support/fixtures";

const CONTENT = {
  Overview: /Statements per second\s*[1-9]/,
  Statements: /update `?stock/i,
  "Slow queries": /longer than \d/,
  "Top SQL": /update `?stock/i,
  "Key heat map": /shop\.stock/,
  Tables: /shop\.orders\s+40,000/,
  Advice: /Proposed indexes/,
  "Sessions and locks": /Kill session/,
  Transactions: /Open transactions/,
  // Automatic ANALYZE of this table pushes all other jobs off the first page within minutes.
  Jobs: /shop\.stock/,
  Cluster: /Healthy/,
  SQL: /2 tables/,
  Profile: /Flame graph/,
};

// The screenshots in test-results are for people to review; they are not compared.
test("every page shows the workload in both themes", async ({ page, server }) => {
  await logIn(page, `${server.url}/dashboard/#/profile`);
  await page.getByLabel("Kind of profile").selectOption("2");
  await page.getByRole("button", { name: "Record" }).click();
  for (const [name, content] of Object.entries(CONTENT)) {
    await open(page, name);
    await expect(page.getByRole("main")).toContainText(content, { useInnerText: true });
    await expect(page.getByRole("main")).not.toContainText(/could not be loaded|NaN|undefined/);
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      await expect(page.locator("html")).toHaveAttribute("data-mantine-color-scheme", colorScheme);
      await page.screenshot({ path: test.info().outputPath(`${name} ${colorScheme}.png`) });
    }
  }
});

test("10,000 tables or regions do not enlarge the document", async ({ page, server }) => {
  // Creating them takes too long for this suite, so the first row of the real response is repeated.
  await page.route(/queries\/(tables|regions)$/, async (route) => {
    const output = (await (await route.fetch()).json()) as Output;
    const rest = output.rows[0]?.slice(1);
    await route.fulfill({
      json: { ...output, rows: rest ? Array.from({ length: 10_000 }, (_, id) => [String(id), ...rest]) : [] },
    });
  });
  await logIn(page, `${server.url}/dashboard/#/sql?use=shop`);
  await expect(card(page, "Schema")).toContainText("10,000 tables");
  await open(page, "Cluster");
  await expect(card(page, "Regions")).toContainText("10,000 regions");
  expect(await page.locator("*").count()).toBeLessThan(4000);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
