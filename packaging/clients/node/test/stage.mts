// What the tests of workflows share. Each has a queue of its own, on one server for each file.
import assert from 'node:assert/strict';
import { after } from 'node:test';

import type { RunStatus, Workflow, WorkflowSettings, Workflows } from 'chronosdb';
import { startServer } from 'chronosdb/testing';

export const chronos = await startServer({ logger: { warn() {} } });
after(chronos.close);

const WAIT_MS = 20_000;
let queues = 0;

export class Outage extends Error {}

export function down(): never {
  throw new Outage('down');
}

/** The methods apply to the run "r". */
export class Stage {
  readonly name = `flows-${queues++}`;
  readonly calls: unknown[] = [];
  isDown = false;
  queue!: Workflows;

  deploy(...workflows: Workflow[]): Workflows {
    return (this.queue = chronos.client.workflows(this.name, workflows));
  }

  async declare(workflows: Workflow[], settings: WorkflowSettings = {}): Promise<Workflows> {
    await this.deploy(...workflows).declare({ partitions: 1, backoffJitter: 0, ...settings });
    return this.queue;
  }

  async begin(workflow: Workflow, data: unknown = null): Promise<Workflows> {
    await this.declare([workflow], { attempts: 2, backoff: '1h' });
    await this.queue.add(workflow.name, data, { id: 'r' });
    return this.queue;
  }

  /** Returns a step or an undo that notes its name. */
  act(name: unknown): () => void {
    return () => void this.calls.push(name);
  }

  /** Is `act` for a step that fails while `isDown`. */
  remote(name: unknown): () => void {
    return () => (this.isDown ? down() : this.act(name)());
  }

  async status(id = 'r'): Promise<RunStatus> {
    return (await this.queue.get(id))!;
  }

  /** Works until the run rests, also after each of the waits, and returns its state. */
  async settle(...waits: string[]): Promise<string> {
    for (const wait of [undefined, ...waits]) {
      if (wait) await chronos.advance(wait);
      const deadline = Date.now() + WAIT_MS;
      while ((await this.status()).state === 'active') {
        assert.ok(Date.now() < deadline, 'the run stays active');
        await this.queue.drain().catch((error: Error) => {
          if (!(error instanceof Outage) && error.name !== 'TimeoutError') throw error;
        });
      }
    }
    return (await this.status()).state;
  }

  async retry(...waits: string[]): Promise<string> {
    assert.equal(await this.queue.retry('r'), 'done');
    return this.settle(...waits);
  }

  async assertStalls(reason: RegExp): Promise<void> {
    assert.equal(await this.settle(), 'stalled');
    assert.match(`${(await this.status()).failure}`, reason);
  }
}
