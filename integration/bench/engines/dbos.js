// Generates the benchmark's workflow load with DBOS. integration/bench puts load.js of
// integration/bench/bullmq beside this program, and its workflows.go describes the command.
import { DBOS } from "@dbos-inc/dbos-sdk";

import { QUEUE, STEPS, main, repeatRuns } from "./load.js";

const steps = DBOS.registerWorkflow(
  async () => {
    let count = 0;
    while (count < STEPS) count = await DBOS.runStep(async () => count + 1, { name: `s${count}` });
    return count;
  },
  { name: "steps" },
);

/**
 * A run starts in the caller's process. That avoids the polling of a queue, and that for a result.
 * @param {import("./load.js").Load} load
 * @returns {Promise<import("./load.js").Result>}
 */
async function runs(load) {
  DBOS.setConfig({
    name: QUEUE,
    systemDatabaseUrl: `postgres://postgres@${load.address}/postgres`,
    enableOTLP: false,
    logLevel: "error",
  });
  await DBOS.launch();
  return repeatRuns(load, () => steps());
}

await main({ runs });
