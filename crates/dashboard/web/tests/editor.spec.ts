import { expect } from "@playwright/test";
import { card, logIn, open, runSql } from "./support/browser";
import { test } from "./support/fixtures";

test("the editor completes, sorts, charts and explains", async ({ page, server }) => {
  await logIn(page, `${server.url}/dashboard/#/sql?use=shop`);
  await page.getByLabel("SQL editor").pressSequentially("SELECT id FROM orders o WHERE o.amo");
  await page.getByRole("option", { name: /amount/ }).click();
  await page.keyboard.insertText(" = 9 ORDER BY id");
  await page.keyboard.press("ControlOrMeta+Enter");
  const result = card(page, "Result");
  await expect(result).toContainText("200 rows");
  await result.getByRole("button", { name: "id", exact: true }).click();
  await expect(result.getByRole("cell").first()).toHaveText("39809");
  await result.getByText("Chart").click();
  await expect(result.locator("canvas")).toBeVisible();
  await runSql(page, "EXPLAIN ANALYZE SELECT SUM(quantity) FROM stock");
  await expect(page.getByRole("treeitem").last()).toHaveText(/TableFullScan.*200$/);
});

test("an error names its statement, and the text survives a reload but not a logout", async ({ page, server }) => {
  await logIn(page, `${server.url}/dashboard/#/sql?use=test`);
  await runSql(page, "SELECT ';é';\n-- A comment.\nSELECT absent;\nSELECT 3");
  await expect(page.getByRole("alert")).toContainText(/Error 1054 in statement 2, line 3.*SELECT absent$/);
  await page.reload();
  await expect(page.getByLabel("SQL editor")).toContainText("SELECT absent");
  await runSql(page, "SELECT DATABASE()");
  await expect(card(page, "Result").getByRole("cell")).toHaveText("test");
  await page.getByRole("button", { name: "Log out" }).click();
  expect(await page.evaluate(() => sessionStorage.length)).toBe(0);
  await logIn(page, `${server.url}/dashboard/#/sql`);
  await expect(page.getByLabel("SQL editor")).toHaveText("SELECT …");
});

test("a statement keeps running on other pages until it is cancelled", async ({ page, server }) => {
  await logIn(page, `${server.url}/dashboard/#/sql`);
  await runSql(page, "BEGIN; SELECT SLEEP(600); COMMIT");
  await open(page, "Sessions and locks");
  await expect(card(page, "Sessions")).toContainText("SLEEP(600)");
  await open(page, "SQL");
  await page.getByRole("button", { name: "Cancel" }).click();
  await expect(page.getByRole("alert")).toContainText("interrupted");
  await expect(page.getByText("Transaction open")).toBeVisible();
  await page.getByRole("button", { name: "Log out" }).click();
  await expect(page.getByRole("button", { name: "Log in" })).toBeVisible();
});
