import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import type { Page } from "@playwright/test";

const onPath = (process.env.PATH ?? "").split(delimiter).map((folder) => join(folder, "chromium"));

export const launchOptions = {
  executablePath: process.env.CHROMIUM ?? onPath.find(existsSync),
  args: ["--disable-gpu", "--disable-quic"],
};

export async function logIn(page: Page, url: string, user = "root", password = "") {
  await page.goto(url);
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password", { exact: true }).fill(password);
  await page.keyboard.press("Enter");
}

/** Opens a page from the menu and waits for its data. */
export async function open(page: Page, name: string) {
  await page.getByRole("navigation").getByRole("link", { name, exact: true }).click();
  await page.getByRole("heading", { level: 1, name, exact: true }).waitFor();
  await page.waitForFunction(() => !document.querySelector("[aria-busy=true]"));
}

export const card = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

export async function confirm(page: Page, name: string) {
  await page.getByRole("dialog").getByRole("button", { name }).click();
  await page.getByRole("dialog").waitFor({ state: "hidden" });
}

export async function runSql(page: Page, sql: string) {
  await page.getByLabel("SQL editor").press("ControlOrMeta+a");
  // Typing over a selection makes Chromium add an inline style, which the policy blocks and reports.
  await page.keyboard.press("Backspace");
  await page.keyboard.insertText(sql);
  await page.getByRole("button", { name: "Run", exact: true }).click();
}
