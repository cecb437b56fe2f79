import { readFile } from "node:fs/promises";
import { expect } from "@playwright/test";
import { card, logIn, open, runSql } from "./support/browser";
import { test } from "./support/fixtures";

test("an account without privileges sees only its own work", async ({ page, server }) => {
  const root = await server.connect();
  await root.query("CREATE USER guest IDENTIFIED BY 'secret'");
  await logIn(page, server.url, "guest", "wrong");
  await expect(page.getByRole("alert")).toContainText("Access denied");
  await logIn(page, server.url, "guest", "secret");
  for (const name of ["Overview", "Top SQL", "MPP tasks", "Key heat map", "Jobs", "Cluster", "Profile"]) {
    await open(page, name);
    await expect(page.getByText("This page requires the PROCESS privilege")).toBeVisible();
  }
  for (const name of ["Statements", "Slow queries", "Sessions and locks", "Transactions", "Tables", "Advice", "SQL"]) {
    await open(page, name);
    await expect(page.getByRole("main")).not.toContainText(/shop|stock|root|could not be loaded/);
  }
  await runSql(page, "SELECT * FROM shop.orders");
  await expect(page.getByRole("alert")).toContainText("Error 1142");

  await root.query("ALTER USER guest ACCOUNT LOCK");
  await expect(page.getByRole("button", { name: "Log in" })).toBeVisible();
});

test("names and SQL stay text in pages and exports", async ({ page, server }) => {
  const markup = "<img src=x onerror=alert(1)>";
  const table = `test.\`${markup}'\`\`\``;
  const client = await server.connect();
  await client.query(`
    SET long_query_time = 0;
    CREATE TABLE ${table} (\`=1+1\` VARCHAR(50) PRIMARY KEY, \`${markup}\` INT);
    INSERT INTO ${table} VALUES ('${markup}', -1), ('@SUM("a")\n=2', 2)`);
  await logIn(page, `${server.url}/dashboard/#/sql?use=test`);
  await page.getByRole("button", { name: `Write a query for ${markup}` }).click();
  await page.keyboard.press("ControlOrMeta+Enter");
  await expect(card(page, "Result").getByRole("cell").first()).toHaveText(markup);
  const [file] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Export CSV" }).click(),
  ]);
  expect(await readFile(await file.path(), "utf8")).toBe(
    `\ufeff"'=1+1","${markup}"\r\n"${markup}","-1"\r\n"'@SUM(""a"")\n=2","2"`,
  );

  for (const name of ["Statements", "Slow queries", "Key heat map", "Jobs"]) {
    await open(page, name);
    if (name !== "Jobs") await page.getByRole("searchbox").fill(`${markup}'`);
    await expect(page.getByRole("cell", { name: markup }).first()).toBeVisible();
    await expect(page.locator("img")).toHaveCount(0);
  }
});
