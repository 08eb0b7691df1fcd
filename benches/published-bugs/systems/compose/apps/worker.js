// A worker with BullMQ's default settings.
const { Worker } = require("bullmq");

const worker = new Worker("jobs", async (job) => job.data, { connection: { host: "redis" } });
worker.on("error", (error) => console.error(error.message));
