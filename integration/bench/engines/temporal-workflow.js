// Temporal bundles this file, and runs it in a sandbox.
import { proxyActivities } from "@temporalio/workflow";

/** @type {{increment: (count: number) => Promise<number>}} */
const { increment } = proxyActivities({ startToCloseTimeout: "1m" });

/**
 * @param {number} total
 * @returns {Promise<number>}
 */
export async function steps(total) {
  let count = 0;
  while (count < total) count = await increment(count);
  return count;
}
