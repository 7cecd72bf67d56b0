// Tells a workflow's own function from its branches and callbacks.
//
// JavaScript does not show whether a caller handles an exception, and a limiter frees its slot in a
// `catch` or `finally` like any other. V8's async stack does show who awaits the caller.

/** Calls a workflow's function, and marks the end of its async stack. */
export async function callAtStackBottom<R>(fn: () => R | PromiseLike<R>): Promise<R> {
  return await fn();
}

/** Tells whether the workflow's function is the caller, or awaits it without a `Promise.all`. */
export function isCalledByWorkflow(): boolean {
  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Error.stackTraceLimit = Infinity;
    Error.prepareStackTrace = (_, sites) => sites;
    const end = (new Error().stack as unknown as NodeJS.CallSite[]).find(
      (site) =>
        site.getPromiseIndex() !== null || site.getFunctionName() === callAtStackBottom.name,
    );
    return end?.getPromiseIndex() === null;
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}
