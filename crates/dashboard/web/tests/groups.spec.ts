import { expect } from "@playwright/test";
import { card, logIn } from "./support/browser";
import { test } from "./support/fixtures";

test("a resource group and its runaway query are listed", async ({ page, server }) => {
  const client = await server.connect();
  await client.query(`
    CREATE RESOURCE GROUP reports RU_PER_SEC 500 PRIORITY LOW QUERY_LIMIT (EXEC_ELAPSED '10ms' ACTION DRYRUN);
    SELECT /*+ RESOURCE_GROUP(reports) */ SLEEP(0.05), '<b>text</b>'`);

  await logIn(page, `${server.url}/dashboard/#/resource-groups`);
  await expect(card(page, "Groups").getByRole("row", { name: /reports LOW OFF 500 / })).toBeVisible();
  await expect(card(page, "Runaway queries")).toContainText(/<b>text<\/b>.*ElapsedTime.*dryrun/);
  await page.screenshot({ path: test.info().outputPath("resource-groups.png") });
  await client.query("DROP RESOURCE GROUP reports");
});
