// Forwards requests to a running server, but rebuilds the script and styles from the sources at every reload.

import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { bundle } from "./bundle";

const target = process.argv[2];
if (!target) throw new Error("usage: npm run dev -- http://127.0.0.1:10080");

const proxy = createServer((incoming, response) => {
  const { url: path = "/", method, headers } = incoming;
  const fail = (error: unknown) => response.writeHead(502).end(String(error));
  const name = /^\/dashboard\/(app\.\w+)/.exec(path)?.[1];
  if (name) {
    const type = name === "app.js" ? "text/javascript" : "text/css";
    bundle().then((files) => response.writeHead(200, { "content-type": type }).end(files.get(name)), fail);
    return;
  }
  const forwarded = request(target, { path, method, headers }, (upstream) => {
    upstream.pipe(response.writeHead(upstream.statusCode ?? 502, upstream.headers));
  });
  incoming.pipe(forwarded).on("error", fail);
});
proxy.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}/`));
