// Ties a job that a handler adds under its own ID to the handler's job. The server drops such a
// successor if a cancellation has reached its parent, which the worker may not know yet.

const { AsyncLocalStorage } = process.getBuiltinModule('node:async_hooks');

type Link = { topic: string; id?: string | undefined; parent?: string | undefined };

const current = new AsyncLocalStorage<Link>();

/** Runs an attempt as the parent of its successors. */
export function runAsParent({ topic, id, parent }: Link, run: () => Promise<void>): Promise<void> {
  const link: Link = { topic, id, parent };
  // A connection that the handler has opened keeps this context, and may serve other callers.
  return current.run(link, run).finally(() => (link.parent = undefined));
}

function linkOf(topic: string, id: string | undefined): Link | undefined {
  const link = current.getStore();
  return link?.topic === topic && link.id === id ? link : undefined;
}

/** Returns the server's name for the running job, if the caller is its handler. */
export function parentOf(topic: string, id: string | undefined): string | undefined {
  return linkOf(topic, id)?.parent;
}

/** A handler that cancels its own ID and then adds it starts a new chain. */
export function noteCancellation(topic: string, id: string): void {
  const link = linkOf(topic, id);
  if (link) link.parent = undefined;
}
