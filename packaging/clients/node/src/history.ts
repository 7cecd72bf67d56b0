// What a run has stored, and how much of it a replay has reached. Nothing here does I/O.

export type EndState = 'completed' | 'failed' | 'cancelled' | 'terminated';
export type Kind = 'step' | 'sleep' | 'wait' | 'map';

export interface Failure {
  error?: string;
  traceback?: string;
  deferred?: true;
  stalled?: true;
  last?: true;
}

export interface Outcome extends Failure {
  value?: unknown;
  signal?: number;
  cancelled?: true;
}

export interface Value {
  kind: string;
  call?: Kind;
  name?: string;
  index?: number;
  key?: string;
  sequence: number;
  state?: EndState;
  data: unknown;
}

/** The run of a job. */
export interface ReceivedRun {
  id: string;
  workflow: string;
  version?: number;
  round?: number;
  started_ms: number;
  due_ms: number;
  revision: string;
  inputs: number;
  cancelled?: boolean;
  reason?: string;
  progress?: unknown;
  values: Value[];
}

export const END = '~end';
/** Stands for the sequence of what has happened in this turn. */
const LIVE = Number.MAX_SAFE_INTEGER;

export function titleOf(kind: string, name?: unknown): string {
  return name === undefined ? kind : `${kind} ${JSON.stringify(String(name))}`;
}

/** The state of one step, sleep, wait or map. */
export class Call {
  isReached = false;
  /** Nothing is stored for it. */
  isNew = true;
  /** The step may have had its effect. */
  hasBegun = false;
  /** For a step, this means that it is a declared undo. */
  isWaiting = false;
  outcome?: Outcome | undefined;
  /** The index of the next outcome. */
  outcomes = 0;
  /** Its place in the order of ends. */
  ended = LIVE;
  /** The sequence of its latest value. */
  last = -1;
  readonly failures: Failure[] = [];
  /** The failures up to the run's latest stall, which use no attempt. */
  forgiven = 0;
  /** The step's last failure, until it is decided what follows. */
  held?: Failure | undefined;
  readonly deadlines: number[] = [];
  /** The number of children, and the ended ones by their indexes. */
  started = 0;
  readonly children: Value[] = [];

  constructor(
    readonly kind: Kind,
    readonly name: string,
  ) {}

  toString(): string {
    return titleOf(this.kind, this.name);
  }

  get isUndo(): boolean {
    return this.isWaiting && this.kind === 'step';
  }

  /** Tells whether the call may have had an effect. A child has effects like a step. */
  get hasActed(): boolean {
    return this.started > 0 || (this.kind === 'step' && this.hasBegun);
  }

  get hasOpenChildren(): boolean {
    return this.started > 0 && Object.keys(this.children).length < this.started;
  }

  load(value: Value): void {
    const { kind, data, index = 0, sequence } = value;
    if (kind === 'outcome') {
      this.outcomes = index + 1;
      if ((data as Outcome).cancelled && !this.isUndo) return; // 0.7.0 stored it for a stopped call.
      if (!this.held) this.ended = sequence;
      [this.outcome, this.held, this.hasBegun] = [data as Outcome, undefined, true];
    } else if (kind === 'failure') {
      const failure = data as Failure;
      this.failures.push(failure);
      [this.held, this.ended] = failure.last ? [failure, sequence] : [undefined, LIVE];
      this.hasBegun = true;
    } else if (kind === 'deadline') this.deadlines[index] = data as number;
    else if (kind === 'children') this.started += data as number;
    else if (kind === 'child') this.children[index] = value;
    else if (kind === 'waiting') this.isWaiting = true;
    this.isNew = false;
    this.last = sequence;
  }
}

/** The values of the present round. The signals and the cancellation outlast a restart. */
export class History {
  data: unknown;
  round: number;
  version: number;
  /** Is stored before the first undo. */
  end?: object | undefined;
  /** A sequence, if the job has brought the cancellation. */
  readonly cancelledAt: number = Infinity;
  calls = new Map<string, Call>();
  /** Signals, by sequence. */
  consumed = new Map<number, Value>();
  /** The unconsumed ones by name, with the oldest last. */
  readonly #signals: Map<string, Value[]>;
  /** Steps and maps with the sequences of their first values, and the oldest last. */
  #steps: { first: number; call: Call }[] = [];

  constructor(run: ReceivedRun, version: number) {
    [this.round, this.version] = [run.round ?? 0, run.version || version];
    const signals = new Map<number, Value>();
    const failing: Call[] = []; // since the latest stall
    for (const value of run.values) {
      const { kind, name, data, sequence } = value;
      if (kind === 'data') this.data = data;
      else if (kind === 'signal') signals.set(sequence, value);
      else if (kind === 'cancellation') this.cancelledAt = sequence;
      else if (kind === 'waiting' && value.call === 'step' && name === END) this.end = data!;
      else {
        const call = this.call(value.call!, name!);
        const wasNew = call.isNew;
        call.load(value);
        if (wasNew && !call.isNew && (call.kind === 'step' || call.kind === 'map'))
          this.#steps.push({ first: sequence, call });
        if (kind === 'failure') failing.push(call);
        if (kind === 'failure' && (data as Failure).stalled) {
          for (const step of failing.splice(0)) step.forgiven = step.failures.length;
        }
        const found = kind === 'outcome' ? (data as Outcome).signal : undefined;
        if (found === undefined) continue;
        this.consumed.set(found, signals.get(found)!);
        signals.delete(found);
      }
    }
    this.#steps.reverse();
    this.#signals = Map.groupBy([...signals.values()].reverse(), (signal) => signal.name!);
  }

  restart(data: unknown, version: number): void {
    [this.data, this.round, this.version] = [data, this.round + 1, version];
    [this.calls, this.consumed, this.#steps] = [new Map(), new Map(), []];
  }

  call(kind: Kind, name: string): Call {
    const key = `${kind}/${name}`;
    let call = this.calls.get(key);
    if (!call) this.calls.set(key, (call = new Call(kind, name)));
    return call;
  }

  oldestSignal(names: string[]): Value | undefined {
    const heads = names.flatMap((name) => this.#signals.get(name)?.at(-1) ?? []);
    return heads.sort((a, b) => a.sequence - b.sequence)[0];
  }

  consume(signal: Value): void {
    this.consumed.set(signal.sequence, this.#signals.get(signal.name!)!.pop()!);
  }

  /** Tells whether the replay has still to reach a step that was called before a value. */
  lacksStepBefore(sequence: number): boolean {
    while (this.#steps.at(-1)?.call.isReached) this.#steps.pop();
    return (this.#steps.at(-1)?.first ?? Infinity) < sequence;
  }

  /** Returns a step or a map that shows that the replay may lack the right undos. */
  missedStep(): Call | undefined {
    if (!this.lacksStepBefore(Infinity)) return undefined;
    const isShort = this.#hasMissedLastCall();
    // A map stores its undos only when it is joined.
    const hasUndos = (step: Call) => step.isUndo || (step.kind === 'map' && !step.outcome);
    // A step after the cancellation may be the refund in a handler of 0.7.0.
    const counts = (step: Call) => isShort || hasUndos(step) || step.last > this.cancelledAt;
    return this.#steps.findLast(({ call }) => !call.isReached && counts(call))?.call;
  }

  /** Returns the wait, and its signal's name, of which a new wait may be the new name. */
  formerWait(names: string[]): [Call, string] | undefined {
    for (const call of this.consumed.size > 0 ? this.calls.values() : []) {
      const name = this.consumed.get(call.outcome?.signal ?? -1)?.name;
      if (call.isReached || name === undefined || !names.includes(name)) continue;
      return this.#hasMissedLastCall() ? [call, name] : undefined;
    }
    return undefined;
  }

  #hasMissedLastCall(): boolean {
    let last: Call | undefined;
    for (const call of this.calls.values()) {
      // A deploy may have added an undo far behind the run's position.
      if (!call.isUndo && call.last > (last?.last ?? -1)) last = call;
    }
    return last !== undefined && !last.isReached;
  }
}
