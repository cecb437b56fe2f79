import { expect, type Page } from "@playwright/test";
import { card, confirm, logIn, open } from "./support/browser";
import { test } from "./support/fixtures";

const MARKUP = "<img src=x onerror=alert(1)>";
const NAME = `${MARKUP}'\`\\`;
const TABLE = `\`${NAME.replace("`", "``")}\``;

const shot = (page: Page, name: string) =>
  page.screenshot({ path: test.info().outputPath(`${name}.png`), fullPage: true });

test.beforeAll(async ({ server }) => {
  const root = await server.connect();
  await root.query(`
    CREATE DATABASE crm; USE crm;
    CREATE TABLE ${TABLE} (id INT PRIMARY KEY, phone VARCHAR(20), email VARCHAR(40), made DATETIME, idle INT,
      KEY (phone), KEY (email), KEY (made), KEY (idle));
    INSERT INTO ${TABLE} SELECT id, 5550000 + id, CONCAT('User', id, '@h', id), '2024-01-01' + INTERVAL id HOUR, id
      FROM shop.orders WHERE id < 1500;
    ANALYZE TABLE ${TABLE};
    CREATE TABLE tags (name VARCHAR(50) PRIMARY KEY);
    CREATE USER clerk; GRANT SELECT, INSERT, UPDATE ON crm.tags TO clerk`);
});

test.afterAll(async ({ server }) => {
  await (await server.connect()).query("DROP DATABASE crm");
});

test("each cause is named, and gone after its remedy", async ({ page, server }) => {
  const client = await server.connect();
  await client.query("USE crm; SET long_query_time = 0");
  const causes = card(page, "Why it is slow");
  /** Runs a statement, and opens its entry in the slow log once that has been examined. */
  const inspect = async (sql: string, mark: string) => {
    const [rows] = await client.query(sql.replace("SELECT", `SELECT /* ${mark} */`));
    await page.goto(`${server.url}/dashboard/#/slow-queries?search=${encodeURIComponent(`/* ${mark} */`)}`);
    await expect(page.getByText("1 execution", { exact: true })).toBeVisible();
    await Promise.all([page.waitForResponse(/statementCauses/), page.getByRole("cell").getByRole("link").click()]);
    return rows;
  };
  await logIn(page, server.url);
  await page.getByRole("button", { name: "Log out" }).waitFor();
  for (const [position, [clauses, heading]] of (
    [
      ["WHERE phone = 5550021", `Type conversion: crm.${NAME}.phone`],
      ["WHERE DATE(made) = '2024-01-05' ORDER BY made", `Function on column: crm.${NAME}.made`],
      ["WHERE LOWER(email) = 'user7@h7'", `Function on column: crm.${NAME}.email`],
      ["WHERE email LIKE '%@h77'", `Leading wildcard: crm.${NAME}.email`],
      ["ORDER BY id LIMIT 1400, 10", `Deep offset: crm.${NAME}`],
    ] as const
  ).entries()) {
    let sql = `SELECT SQL_NO_CACHE * FROM ${TABLE} ${clauses}`;
    const rows = await inspect(sql, `before ${position}`);
    await expect(causes.getByRole("heading", { level: 3 })).toHaveText(heading);
    if (await causes.getByRole("link", { name: "Open the rewrite" }).isVisible())
      sql = (await causes.locator("pre").last().innerText()).replace("?", "1399");
    if (await causes.getByRole("button", { name: "Create index" }).isVisible()) {
      await causes.getByRole("button", { name: "Create index" }).click();
      await confirm(page, "Create index");
    }
    expect(await inspect(sql, `after ${position}`)).toEqual(rows);
    await expect(page.locator(".figures")).toContainText(/Rows read\d\d?Rows from/);
    await expect(causes).toBeHidden();
  }

  // The index on LOWER(email) has settled that statement. The others were replaced, but are still on record.
  await open(page, "Advice");
  const recorded = card(page, "Statements that defeat an index").getByRole("heading", { level: 3 });
  await expect(recorded.filter({ hasText: NAME })).toHaveCount(4);
  await expect(page.locator("img")).toHaveCount(0);
  await shot(page, "advice");

  await page.setViewportSize({ width: 390, height: 800 });
  await page.goto(`${server.url}/dashboard/#/slow-queries`);
  await expect(page.getByRole("cell", { name: /^[\d.]+ [mµ]?s$/ }).first()).toBeInViewport({ ratio: 0.95 });
  await shot(page, "narrow");
});

test("a failing statement shows its error to those who may see it", async ({ page, server }) => {
  const client = await server.connect();
  await client.query(`USE crm; INSERT INTO tags VALUES ('${MARKUP}')`);
  const insert = `INSERT INTO tags (name) VALUES ('${MARKUP}')`;
  for (let tries = 0; tries < 6; tries++) await expect(client.query(insert)).rejects.toThrow("Duplicate");
  await logIn(page, `${server.url}/dashboard/#/statements`);
  const row = card(page, "Failing statements").getByRole("row", { name: "1062" });
  await expect(row).toContainText(`Duplicate entry '${MARKUP}'`);
  await shot(page, "failing");
  await row.getByRole("link").click();
  await expect(card(page, "Why it fails")).toContainText(/Error 1062\s*6 failures.*ON DUPLICATE KEY UPDATE/);
  await shot(page, "error");
  const address = page.url();
  await client.query(`${insert} ON DUPLICATE KEY UPDATE name = name`);
  await page.reload();
  await expect(card(page, "Why it fails")).toContainText("6 failures");

  await page.getByRole("button", { name: "Log out" }).click();
  await logIn(page, address, "clerk");
  await expect(page.getByText("This statement did not finish")).toBeVisible();
  await client.changeUser({ user: "clerk", database: "crm" });
  await expect(client.query("DELETE FROM tags")).rejects.toThrow("denied");
  await open(page, "Statements");
  await expect(card(page, "Failing statements").locator("tbody tr")).toHaveText([/^1142.*DELETE command denied/]);
  await open(page, "Tables");
  await expect(card(page, "Tables by size").getByRole("link")).toHaveText(["crm.tags"]);
});

test("the page of tables shows sizes, definitions and unused indexes", async ({ page, server }) => {
  const client = await server.connect();
  for (let id = 0; id < 10; id++) await client.query(`SELECT * FROM crm.${TABLE} WHERE phone = '555000${id}'`);
  await logIn(page, `${server.url}/dashboard/#/tables`);
  await expect(page.getByRole("row", { name: "crm.tags" })).toContainText(/–.*Never/);
  const table = page.getByRole("row", { name: `crm.${MARKUP}` });
  await expect(table).toContainText(/1,500.*KiB.*unused/);
  await shot(page, "tables");
  await table.getByRole("link", { name: MARKUP }).click();
  await expect(card(page, "Definition")).toContainText(`CREATE TABLE ${TABLE}`);
  await expect(card(page, "Indexes")).toContainText("Index use is counted since");
  const idle = card(page, "Indexes").getByRole("row", { name: "idle" });
  await expect(idle).toContainText("Unused");
  await expect(card(page, "Indexes").getByRole("row", { name: "phone" })).not.toContainText("Unused");
  await shot(page, "table");
  await client.query(`SELECT * FROM crm.${TABLE} WHERE idle = 1`);
  await page.getByRole("button", { name: "Refresh" }).click();
  await expect(idle).not.toContainText("Unused");
  await expect(page.locator("img")).toHaveCount(0);

  await page.goto(`${server.url}/dashboard/#/tables?db=crm&table=tags`);
  await page.getByRole("button", { name: "Analyze table" }).click();
  await confirm(page, "Analyze table");
  await expect(page.locator(".figures")).toContainText(/^Rows\d/);
});
