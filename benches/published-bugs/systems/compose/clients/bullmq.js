// Adds two jobs a second while faults act. Then one more job must complete.
const { setTimeout: sleep } = require("node:timers/promises");
const { Queue } = require("bullmq");

let queue;

// Returns undefined after an error or a timeout. The next attempt has a new connection.
async function attempt(call) {
  queue ??= new Queue("jobs", { connection: { host: "redis", retryStrategy: () => null } }).on("error", () => {});
  const result = await Promise.race([call(queue).catch(() => {}), sleep(2000)]);
  if (result === undefined) queue = undefined;
  return result;
}

async function main() {
  const add = () => attempt((queue) => queue.add("job", {}));
  const end = performance.now() + 1000 * process.env.SAMESTEP_FAULT_SECONDS;
  while (performance.now() < end) {
    await add();
    await sleep(500);
  }
  let job;
  for (let wait = 100; performance.now() < end + 120_000; wait = Math.min(2 * wait, 5000)) {
    job ??= await add();
    await sleep(wait);
    if (job && (await attempt((queue) => queue.getJobState(job.id))) === "completed") process.exit(0);
  }
  console.error(job ? "no worker completes the last job" : "the system is unavailable without faults");
  process.exit(1);
}

main();
