import { expect } from "@playwright/test";
import { card, confirm, logIn, open } from "./support/browser";
import { test } from "./support/fixtures";

test("find a slow statement, see its plan, apply the proposed index and see it become fast", async ({
  page,
  server,
}) => {
  const client = await server.connect();
  await client.query("USE shop; SET long_query_time = 0");
  const lookUp = async (times: number) => {
    for (let id = 0; id < times; id++)
      await client.query("SELECT SQL_NO_CACHE * FROM orders WHERE customer = ?", [`customer-${id}`]);
  };
  await lookUp(10);

  await logIn(page, server.url);
  await open(page, "Slow queries");
  await page.getByRole("link", { name: "'customer-7'" }).click();
  await expect(page.getByRole("treeitem").last()).toHaveText(/TableFullScan.*40,000\s*40,000$/);
  await page.getByRole("link", { name: "All executions" }).click();
  const history = card(page, "Plan history").locator("tbody tr");
  await expect(history).toHaveCount(1);
  await expect(card(page, "An index would help")).toBeVisible();

  await open(page, "Advice");
  const proposal = page.getByRole("article").filter({ hasText: "shop.orders (customer" });
  await proposal.getByRole("button", { name: "Create index" }).click();
  await confirm(page, "Create index");
  await expect(proposal).toBeHidden();
  await open(page, "Jobs");
  await expect(page.getByRole("row", { name: /CREATE INDEX.*orders/ })).toContainText("100%");
  await lookUp(50);

  await open(page, "Statements");
  await page.getByRole("searchbox").fill("from orders where customer");
  await expect(page.getByText("1 statement", { exact: true })).toBeVisible();
  await page.getByRole("cell").getByRole("link").click();
  await expect(history).toHaveText([/IndexRangeScan/, /TableFullScan/]);
  await expect(history.locator("td:nth-child(3)")).toHaveText(["50", "10"]);
  await expect(history.locator("td:nth-child(5)")).toHaveText([/^\d$/, "40,000"]);
  await page.getByRole("button", { name: "Mean" }).click();
  await expect(history).toHaveText([/TableFullScan/, /IndexRangeScan/]);
});
