// Adds five numbers a second to a set, through Sentinel, and records each call. It knows nothing of the bug.

const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const Redis = require("ioredis");

const sentinels = process.argv.slice(2).map((host) => ({ host, port: 26379 }));
const redis = new Redis({ sentinels, name: "set" }).on("error", (error) => console.log(error.message));
let calls = 0;

// Returns whether the call is confirmed within two seconds.
async function call(f, value, request) {
  const id = calls++;
  const record = (type, value) =>
    fs.appendFileSync(process.env.SAMESTEP_HISTORY, JSON.stringify({ process: id, type, f, value }) + "\n");
  record("invoke", value);
  const result = await Promise.race([request().catch(() => undefined), sleep(2000)]);
  record(result === undefined ? "info" : "ok", result ?? value);
  return result !== undefined;
}

async function main() {
  const end = performance.now() + 1000 * process.env.SAMESTEP_FAULT_SECONDS;
  for (let number = 0; performance.now() < end; number++) {
    await call("add", number, () => redis.sadd("set", number).then(() => number));
    await sleep(200);
  }
  while (!(await call("read", null, async () => (await redis.smembers("set")).map(Number)))) {
    await sleep(1000);
  }
  process.exit(0);
}

main();
