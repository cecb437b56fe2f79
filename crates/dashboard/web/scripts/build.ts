// Writes ../assets, or with --check reports the files that do not match the sources.

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { gunzipSync, gzipSync } from "node:zlib";
import { bundle } from "./bundle";

for (const [name, content] of await bundle()) {
  const compressed = name.startsWith("app.");
  const path = `../assets/${name}${compressed ? ".gz" : ""}`;
  // The uncompressed content is compared, because zlib versions compress differently.
  const stored = existsSync(path) && (compressed ? gunzipSync(readFileSync(path)) : readFileSync(path)).toString();
  if (stored === content) continue;
  if (process.argv.includes("--check")) {
    console.error(`${path} does not match the sources; run: cargo xtask dashboard build`);
    process.exitCode = 1;
  } else {
    writeFileSync(path, compressed ? gzipSync(content, { level: 9 }) : content);
  }
}
