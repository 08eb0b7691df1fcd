// An HTTP server. Each request appends a byte to a file, on libuv's thread pool, and gets the file's length.

const fs = require("node:fs/promises");
const http = require("node:http");

async function main() {
  const file = await fs.open("count", "a");
  const directory = await fs.open(".");
  await directory.sync();
  await directory.close();

  async function increment() {
    await file.write("+");
    await file.datasync();
    return String((await file.stat()).size);
  }

  let last = Promise.resolve();
  const server = http.createServer(async (_request, response) => {
    last = last.then(increment);
    const count = await last;
    response.writeHead(200, { "Content-Length": count.length }).end(count);
  });
  server.listen(80, "0.0.0.0");
}

main();
