// Plays one job of a run: calls its function for each round, and suspends, undoes or ends it.

import { Attempts, failureOf, stallOf } from './attempts.js';
import type { Batcher } from './batcher.js';
import { runOf } from './calls.js';
import { Call, END, History, titleOf } from './history.js';
import type { Attempt } from './job.js';
import { Journal, type Last, lastOf } from './journal.js';
import { jsonOf } from './record.js';
import { Round } from './round.js';
import type { Undo } from './undos.js';
import { FinalMisuse, Lacking, judge, leavesOf } from './verdict.js';
import { ChildError, type Run, StepError, type Workflow } from './workflow.js';

const CANCELLED = { state: 'cancelled' };

export async function play(
  job: Attempt,
  workflows: ReadonlyMap<string, Workflow>,
  commits: Batcher,
  log: (text: string) => void,
): Promise<void> {
  const { id, workflow: name, version = 0, reason } = job.received.run!;
  const found = workflows.get(name);
  if (found && found.version >= version) {
    return new Turn(new Journal(job, found.version, commits, log), found).play();
  }
  const text = found
    ? `the run needs version ${version} of ${name}, and this worker has version ${found.version}; deploy that`
    : `this worker lacks the workflow ${name}; pass it to workflows()`;
  if (!reason?.endsWith(text)) {
    log(`run ${id} is left to another worker: ${text}`);
    const failure = JSON.stringify(`the run is left to another worker: ${text}`);
    await new Journal(job, 0, commits, log).commit(lastOf('failure', failure));
  }
  throw new Lacking(text);
}

function failsTheRun(error: unknown): boolean {
  return error instanceof StepError || error instanceof ChildError || judge(error).kind === 'final';
}

class Turn {
  readonly #journal: Journal;
  readonly #workflow: Workflow;
  readonly #history: History;
  readonly #attempts: Attempts;

  constructor(journal: Journal, workflow: Workflow) {
    [this.#journal, this.#workflow] = [journal, workflow];
    this.#history = new History(journal.run, workflow.version);
    this.#attempts = journal.job.steps = new Attempts(journal);
  }

  async play(): Promise<void> {
    const journal = this.#journal;
    let last: Last | undefined;
    try {
      while (!last && !journal.isAbandoned && !journal.job.stopped) last = await this.#playRound();
    } catch (error) {
      journal.abandon({ error });
    }
    await journal.close(last);
  }

  /** Returns the fields of the turn's last commit, or nothing after a restart. */
  async #playRound(): Promise<Last | undefined> {
    const [history, journal] = [this.#history, this.#journal];
    const round = new Round(history, journal, this.#attempts);
    journal.job.onStop = () => (this.#attempts.stop(), round.wake());
    await round.play(() => this.#workflow.fn(runOf(round) as Run<never>));
    if (journal.isCancelled) round.undos.waive();
    // Only its failure tells a corrected function that a step began.
    if (journal.isCancelled && journal.isAbandoned) journal.takeTimers();
    if (journal.isAbandoned || journal.job.stopped) return undefined;
    if (round.isUnwound && round.isSuspended) return round.suspension();
    if (round.isUnwound || history.end) return this.#undoAndEnd(round, history.end ?? CANCELLED);
    const ending = round.ending!;
    if (ending.status === 'rejected') {
      const errors = leavesOf(ending.reason);
      if (errors.every((error) => round.holds(error))) return this.#stall(round.holds(errors[0])!);
      if (!errors.every(failsTheRun)) throw ending.reason;
      return this.#undoAndEnd(round, this.#failedEnd(errors[0]));
    }
    if (round.restart !== undefined) return this.#restart(round, round.restart);
    const end = `{"state":"completed","data":${jsonOf('the result', ending.value)}}`;
    this.#decideAll(false);
    journal.takeTimers();
    return lastOf('end', end);
  }

  #decideAll(stalls: boolean): void {
    for (const call of this.#history.calls.values()) {
      if (call.held && !call.isUndo) this.#journal.decide(call, stalls);
    }
  }

  async #stall(step: Call): Promise<Last> {
    const [journal, stall] = [this.#journal, stallOf(step, step.held!)];
    journal.takeTimers(); // The other steps' failures are attempts too.
    this.#decideAll(true);
    await journal.commit();
    // The next turn stops at this step.
    if (journal.isCancelled && !journal.isAbandoned) return journal.suspension({ isBrief: true });
    throw stall;
  }

  #failedEnd(error: unknown): object {
    const data = failureOf(error);
    const step = error instanceof StepError ? this.#history.call('step', error.step) : undefined;
    data.traceback = (step?.held ?? step?.outcome)?.traceback ?? data.traceback;
    return { state: 'failed', data };
  }

  async #restart(round: Round, data: string): Promise<Last | undefined> {
    const [history, journal] = [this.#history, this.#journal];
    const map = history.calls.values().find((call) => call.hasOpenChildren);
    if (map) {
      const what = `${titleOf('run', journal.run.id)}: restart came while ${map} has open children`;
      throw new FinalMisuse(`${what}; join them first`);
    }
    if (journal.isCancelled && history.calls.values().every((call) => !call.outcome)) {
      // Rounds without a call would otherwise never meet the cancellation.
      return this.#undoAndEnd(round, CANCELLED);
    }
    const consumed = [...history.consumed.values()].map(({ name, key }) => ({ name, key }));
    await journal.restart(`{"data":${data},"consumed":${JSON.stringify(consumed)}}`);
    history.restart(JSON.parse(data), this.#workflow.version);
    await journal.mayBegin();
    return undefined;
  }

  async #undoAndEnd(round: Round, end: object): Promise<Last | undefined> {
    const [journal, due, json] = [this.#journal, round.undos.due(), JSON.stringify(end)];
    this.#decideAll(false);
    journal.takeTimers();
    if (due.length > 0 && !this.#history.end) {
      journal.add(new Call('step', END), 'waiting', json);
      round.undos.waive();
    }
    for (const undo of due) {
      const isDone = await this.#undo(undo);
      if (journal.isAbandoned || journal.job.stopped) return undefined;
      if (!isDone) return journal.suspension();
    }
    return lastOf('end', json);
  }

  /** Makes one attempt if that is due, and tells whether the undo is done. */
  async #undo({ call, fn, rules }: Undo): Promise<boolean> {
    if (call.held) {
      const stall = stallOf(call, call.held); // Its last attempt has ended a worker.
      this.#journal.decide(call, true);
      throw stall;
    }
    call.outcome = undefined;
    if (this.#attempts.isDue(call, rules) && (await this.#journal.mayBegin())) {
      await this.#attempts.run(call, fn, rules);
    }
    return call.outcome !== undefined;
  }
}
