// Turns the sources into the files that the server embeds. Equal sources and packages give equal bytes.

import { createHash } from "node:crypto";
import { readFileSync, readdirSync } from "node:fs";
import { build } from "esbuild";

const read = (path: string) => readFileSync(path, "utf8");

/** Returns the content of each asset by name. */
export async function bundle(): Promise<Map<string, string>> {
  const { outputFiles, metafile } = await build({
    entryPoints: { app: "src/main.tsx" },
    outdir: "out",
    bundle: true,
    minify: true,
    format: "esm",
    target: "es2022",
    loader: { ".woff2": "dataurl", ".svg": "dataurl" },
    legalComments: "none",
    banner: { js: "/* Third-party notices: licenses.txt */" },
    metafile: true,
    write: false,
  });
  const files = new Map(outputFiles.map((file) => [file.path.endsWith(".js") ? "app.js" : "app.css", file.text]));
  const hash = createHash("sha256")
    .update([...files.values()].join(""))
    .digest("hex")
    .slice(0, 16);
  const icon = `data:image/svg+xml,${encodeURIComponent(read("src/logo.svg"))}`;
  files.set("index.html", read("src/index.html").replaceAll("%HASH%", hash).replace("%ICON%", icon));
  files.set("licenses.txt", notices(Object.values(metafile.outputs).flatMap((output) => Object.keys(output.inputs))));
  return files;
}

/** Lists the bundled packages under their license texts. */
function notices(inputs: string[]): string {
  const folders = new Set(inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []));
  const packagesByText = new Map<string, string[]>();
  for (const folder of [...folders].sort()) {
    const manifest = JSON.parse(read(`${folder}/package.json`)) as Record<"name" | "version" | "license", string> & {
      author?: unknown;
    };
    const file = readdirSync(folder)
      .sort()
      .find((name) => /^licen[sc]e/i.test(name));
    const text = file
      ? read(`${folder}/${file}`).trim()
      : `${manifest.license} license; author: ${JSON.stringify(manifest.author)}`;
    packagesByText.set(text, [...(packagesByText.get(text) ?? []), `${manifest.name} ${manifest.version}`]);
  }
  return [...packagesByText].map(([text, names]) => `${names.join("\n")}\n\n${text}\n`).join(`\n${"-".repeat(80)}\n\n`);
}
