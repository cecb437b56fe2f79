import { defineConfig } from "@playwright/test";
import { launchOptions } from "./tests/support/browser";

export default defineConfig({
  testDir: "tests",
  reporter: "list",
  forbidOnly: true,
  workers: 1,
  maxFailures: 2,
  // Generous, because the server may be an unoptimized build on a busy machine. Passing tests do not wait.
  timeout: 300_000,
  expect: { timeout: 90_000 },
  use: { launchOptions, viewport: { width: 1440, height: 900 }, screenshot: "only-on-failure", actionTimeout: 90_000 },
});
