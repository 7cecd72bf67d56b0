// Decides when the calls of one round may begin or return, and when its function rests.

import type { Attempts } from './attempts.js';
import { InvalidError } from './errors.js';
import { type Call, type History, type Kind, type Outcome, titleOf } from './history.js';
import type { Journal, Last } from './journal.js';
import { Order } from './order.js';
import { Undos } from './undos.js';
import { FinalError, FinalMisuse, Stall } from './verdict.js';
import { clearTimeout, nextTurn, now, setTimeout } from './waiting.js';
import { ChildError, StepError, checkName } from './workflow.js';

/** How long the handlers of a stopped function may take to show a call. */
const HANDLERS_MS = 10_000;

/** Makes a stopped function show its handlers. */
class Stopped extends Error {}

const never = () => new Promise<never>(() => {});

/**
 * One call of a workflow's function. Its calls only note what they need. The loop in `play` lets
 * them go on, and commits before steps begin. A call that must wait for a later turn never resolves.
 */
export class Round {
  readonly undos: Undos;
  /** Is set when the function has ended. */
  ending?: PromiseSettledResult<unknown>;
  /** The function was suspended or stopped, so its result is void. */
  isUnwound = false;
  /** This wins over a stop, which the next turn then makes. */
  isSuspended = false;
  cancelsChildren = false;
  /** The JSON of the next round's data. */
  restart?: string;
  wake = () => {};
  readonly #order: Order;
  /** With the number of calls that had returned before each. */
  readonly #open = new Map<Call, number>();
  /** The open call that is no step. */
  #pause?: Call | undefined;
  /** The open steps that make an attempt in this turn. */
  readonly #live = new Set<Call>();
  /** Each lets a step begin. */
  readonly #ready: (() => void)[] = [];
  /** Each admits a call that has followed a held failure. */
  readonly #further: (() => void)[] = [];
  readonly #stopped: ((error: Stopped) => void)[] = [];
  /** Their failures are held, and the function knows of them. */
  readonly #raised: Call[] = [];
  /** The function goes on because a call has returned, and not because of a timer or other input. */
  #isPrompted = true;
  #isLate = false;
  #isProbing = false;

  constructor(
    readonly history: History,
    readonly journal: Journal,
    readonly attempts: Attempts,
  ) {
    this.undos = new Undos(history, journal);
    this.#order = new Order(history);
  }

  get isOver(): boolean {
    const { isAbandoned, job } = this.journal;
    return this.ending !== undefined || this.isUnwound || isAbandoned || job.stopped !== undefined;
  }

  /** Tells whether only calls with an outcome may return. */
  get isStopping(): boolean {
    return this.journal.isCancelled || this.history.end !== undefined;
  }

  /** Never settles while a step runs, because that needs the job's slot and lock. */
  async play(fn: () => unknown): Promise<void> {
    const { journal } = this;
    void this.#callWorkflow(fn);
    for (;;) {
      await nextTurn(); // The workflow goes as far as it can.
      const pauseMs = this.isOver ? Infinity : this.#goOn();
      this.#isPrompted = pauseMs === 0;
      if (pauseMs === 0) continue;
      if (this.#ready.length > 0 && journal.job.isWorkerClosing && !this.isOver) journal.abandon();
      const isReady = this.#ready.length > 0 && !this.isOver;
      const waits = this.isSuspended || this.#stopped.length > 0;
      const rests = waits && !isReady && pauseMs === Infinity;
      if (!this.attempts.areRunning && (this.isOver || rests)) break;
      if (journal.hasNews && (isReady || !journal.holdsFailure)) await journal.commit();
      else if (isReady) for (const begin of this.#ready.splice(0)) begin();
      else await this.#sleep(pauseMs);
    }
    this.isUnwound = !this.isOver;
    if (this.isUnwound && !this.isSuspended) await this.#probeHandlers();
  }

  /** Returns 0 if a call has gone on, and otherwise how long the function may still need. */
  #goOn(): number {
    const ms = this.#order.resumeNext();
    if (ms !== Infinity) return ms;
    if (this.#further.length > 0) {
      this.release(); // The function has gone as far as it can, and no StepError has left it.
      for (const admit of this.#further.splice(0)) admit();
      return 0;
    }
    const lacksUndos = this.#stopped.length > 0 && this.history.lacksStepBefore(Infinity);
    return (lacksUndos && this.#order.patienceMs()) || Infinity;
  }

  async #sleep(ms: number): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      this.wake = resolve;
      if (ms !== Infinity) timer = setTimeout(resolve, ms);
    });
    clearTimeout(timer);
  }

  async #callWorkflow(fn: () => unknown): Promise<void> {
    try {
      const value = await fn();
      const [open] = this.#open.keys();
      if (open && !this.isOver && !open.hasBegun && !this.#isLeftBehind(open)) {
        const Kind = this.restart === undefined ? InvalidError : FinalMisuse;
        const end = this.restart === undefined ? 'end' : 'restart';
        this.#refuse(new Kind(`the workflow has not awaited ${open} before its ${end}`));
      }
      this.ending = { status: 'fulfilled', value };
    } catch (reason) {
      this.ending = { status: 'rejected', reason };
    }
    this.wake();
  }

  /** Keeps a stop from skipping a refund in a handler in silence. */
  async #probeHandlers(): Promise<void> {
    if (this.undos.areUsed || this.history.end) return;
    if (!this.history.calls.values().some((call) => call.hasActed)) return;
    this.#isProbing = true;
    for (const reject of this.#stopped) reject(new Stopped('the run is cancelled'));
    const [{ journal }, endsAt] = [this, now() + HANDLERS_MS];
    const hasShown = () => this.ending || journal.isAbandoned || journal.job.stopped;
    while (!hasShown() && now() < endsAt) await this.#sleep(endsAt - now());
    await nextTurn();
    this.#isProbing = false;
  }

  call<R>(kind: Kind, name: string, body: (call: Call) => Promise<unknown>): Promise<R> {
    const promise = (async () => {
      let call: Call | undefined;
      try {
        if (!this.#mayCall(kind, name)) return never();
        return await body((call = this.#enter(kind, name)));
      } catch (error) {
        const isOutcome = [StepError, ChildError, FinalError, Stopped].some(
          (C) => error instanceof C,
        );
        if (!isOutcome) this.#refuse(error);
        throw error;
      } finally {
        if (call) this.#leave(call);
      }
    })();
    promise.catch(() => {}); // The workflow may await it later, or be suspended before that.
    return promise as Promise<R>;
  }

  /** Makes a call that is not awaited. A misuse counts even if the workflow catches it. */
  direct(kind: 'undo' | 'keep' | 'restart', name: string | undefined, body: () => void): void {
    try {
      if (!this.#mayCall(kind, name)) return;
      const [other] = kind === 'restart' ? [] : this.#open.keys();
      if (other) {
        throw new FinalMisuse(`${titleOf(kind, name)} came before ${other} had ended; await that`);
      }
      body();
    } catch (error) {
      this.#refuse(error);
      throw error;
    }
  }

  #refuse(error: unknown): void {
    if (error instanceof InvalidError) {
      error.message = `${titleOf('run', this.journal.run.id)}: ${error.message}`;
    }
    this.journal.abandon({ error });
    this.wake();
  }

  #mayCall(kind: string, name?: string): boolean {
    if (this.attempts.isCallerInside) {
      throw new InvalidError(`${titleOf(kind, name)} is inside a step; calls do not nest`);
    }
    if (this.#isProbing && kind !== 'keep' && kind !== 'restart') {
      const cause = `the run is cancelled, so ${titleOf(kind, name)} in catch or finally cannot run`;
      const advice = 'declare an undo, or call run.keep() if nothing needs one, and retry the run';
      this.#refuse(new Stall(`${cause}; ${advice}`));
    }
    if (this.isOver) return false;
    if (this.restart === undefined) return true;
    throw new FinalMisuse(`${titleOf(kind, name)} follows restart; return its result at once`);
  }

  /** A call that has returned meanwhile may have won a race, or have failed a `Promise.all`. */
  #isLeftBehind(call: Call): boolean {
    return this.#open.get(call)! < this.#order.resumed;
  }

  #enter(kind: Kind, name: string): Call {
    checkName(`the name of a ${kind}`, name);
    const call = this.history.call(kind, name);
    if (call.isReached) {
      throw new InvalidError(`${call} is repeated; give each call a name of its own`);
    }
    const other = this.#pause ?? (kind === 'step' ? undefined : this.#open.keys().next().value);
    if (other && !(this.#isLeftBehind(other) && (kind === 'step' || other.kind === 'step'))) {
      throw new InvalidError(
        `${call} began before ${other} had ended, and only steps may run concurrently; ` +
          'await one after the other, or make them children of one map',
      );
    }
    call.isReached = true;
    this.#open.set(call, this.#order.resumed);
    if (kind !== 'step') this.#pause = call;
    if (this.#live.size === 0) this.#isPrompted = true;
    this.#isLate ||= call.isNew && !this.#isPrompted;
    this.#order.noteCall();
    return call;
  }

  #leave(call: Call): void {
    this.#open.delete(call);
    this.#live.delete(call);
    if (this.#pause === call) this.#pause = undefined;
    this.wake();
  }

  /** Precedes the first effect of a call, and makes sure that each replay comes to it too. */
  admit(call: Call): Promise<void> | undefined {
    this.undos.store();
    if (!call.isNew) return undefined;
    if (this.#isLate) {
      this.journal.log(
        `run ${this.journal.run.id} is replayed before ${call}, because its function has awaited ` +
          'something that is no call, such as a timer, while a step ran; move that into a step, ' +
          "and limit a step's time only with its option timeout",
      );
      return this.suspend(call);
    }
    if (this.#raised.length === 0) return undefined;
    // The StepError may be on its way out of the function, and a limiter has freed its slot.
    return new Promise((admit) => (this.#further.push(admit), this.wake()));
  }

  /** Makes the failures final that the function has got, because it acts on them. */
  release(): void {
    for (const call of this.#raised.splice(0)) this.journal.decide(call, false);
  }

  /** Returns the step that has thrown this error, if no call has followed. */
  holds(error: unknown): Call | undefined {
    return this.#raised.find((call) => error instanceof StepError && call.name === error.step);
  }

  /** Resolves when the replay has gone as far as it can, and all earlier outcomes are committed. */
  whenReady(call: Call): Promise<void> {
    this.#live.add(call);
    return new Promise((begin) => (this.#ready.push(begin), this.wake()));
  }

  /** Resolves with the call's outcome, or its held failure, once all earlier ones have returned. */
  async resume(call: Call): Promise<Outcome> {
    this.wake();
    await undefined; // Its siblings begin meanwhile.
    if (this.isOver) return never();
    if (this.#open.size > 1 || this.history.lacksStepBefore(call.ended)) {
      await this.#order.wait(call.ended, (call.held ?? call.outcome)!.error !== undefined);
    }
    this.#order.noteResumption();
    if (call.held) this.#raised.push(call);
    return (call.held ?? call.outcome)!;
  }

  stop(call: Call): Promise<never> {
    this.#live.delete(call);
    return new Promise((_, reject) => (this.#stopped.push(reject), this.wake()));
  }

  suspend(call: Call): Promise<never> {
    this.#live.delete(call);
    this.isSuspended = true;
    this.wake();
    return never();
  }

  /** Returns the fields of the commit that ends the turn of a suspended function. */
  suspension(): Last {
    return this.journal.suspension({
      isBrief: this.#isLate,
      cancelsChildren: this.cancelsChildren,
    });
  }
}
