// Generates the benchmark's workflow load with Temporal. integration/bench puts load.js of
// integration/bench/bullmq beside this program, and its workflows.go describes the command.
import { randomUUID } from "node:crypto";
import { join } from "node:path";

import { Client } from "@temporalio/client";
import { DefaultLogger, NativeConnection, Runtime, Worker } from "@temporalio/worker";

import { QUEUE, STEPS, fail, main, repeatRuns } from "./load.js";

/**
 * The client shares the worker's connection, because an eager start needs that.
 * @param {import("./load.js").Load} load
 * @returns {Promise<import("./load.js").Result>}
 */
async function runs(load) {
  // The forwarding keeps the warnings of the native part out of the standard output.
  Runtime.install({
    logger: new DefaultLogger("ERROR"),
    telemetryOptions: { logging: { filter: "ERROR", forward: {} } },
  });
  const connection = await NativeConnection.connect({ address: load.address });
  const worker = await Worker.create({
    connection,
    taskQueue: QUEUE,
    workflowsPath: join(import.meta.dirname, "temporal-workflow.js"),
    activities: { increment: async (/** @type {number} */ count) => count + 1 },
  });
  worker.run().catch(fail);
  const client = new Client({ connection });
  return repeatRuns(load, () => {
    const options = { taskQueue: QUEUE, workflowId: randomUUID(), requestEagerStart: true };
    return client.workflow.execute("steps", { ...options, args: [STEPS] });
  });
}

await main({ runs });
