// `serve`: counts PUT requests, over HTTP/1 on port 7000, HTTP/2 on port 7002, and both with TLS on port 7001.
// `fetch`, `http2`: makes one for each line of input, and prints its error.
const fs = require("node:fs");
const http = require("node:http");
const http2 = require("node:http2");
const readline = require("node:readline");

const counts = {};

// A request takes effect only if its caller is still there after an interim response, or the start of the body.
function handle(request, response) {
  if (request.method === "GET") return response.end(String(counts[request.url] ?? 0));
  if (request.httpVersion === "2.0") response.writeContinue();
  response.setHeader("x-path", request.url);
  if (request.url.startsWith("/lost")) response.write("x");
  const timer = setTimeout(() => {
    counts[request.url] = (counts[request.url] ?? 0) + 1;
    response.end("x".repeat(9000));
  }, 10);
  request.resume();
  response.on("close", () => clearTimeout(timer));
}

let session;
const clients = {
  async fetch(path) {
    const response = await fetch(`http://server:7000/${path}`, { method: "PUT", body: "{}" });
    await response.text();
    return response.status;
  },
  http2: (path) =>
    new Promise((resolve, reject) => {
      if (!session || session.destroyed) session = http2.connect("http://server:7002").on("error", reject);
      const stream = session.request({ ":method": "PUT", ":path": `/${path}` }).on("error", reject);
      stream.on("response", (headers) => stream.on("end", () => resolve(headers[":status"])));
      stream.on("close", () => reject("closed"));
      stream.resume().end("x".repeat(30000));
    }),
};

if (process.argv[2] === "serve") {
  const tls = { key: fs.readFileSync("key.pem"), cert: fs.readFileSync("cert.pem"), allowHTTP1: true };
  http2.createSecureServer(tls, handle).listen(7001);
  http2.createServer(handle).listen(7002);
  http.createServer(handle).listen(7000);
} else {
  readline.createInterface({ input: process.stdin }).on("line", async (path) => {
    const status = await clients[process.argv[2]](path).catch(String);
    console.log(status === 200 ? "" : `${status}`);
  });
}
