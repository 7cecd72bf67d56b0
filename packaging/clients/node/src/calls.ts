// What each kind of call does.

import type { Rules } from './attempts.js';
import { InvalidError, checkNames } from './errors.js';
import { type Call, titleOf } from './history.js';
import { type Duration, PLAIN_DURATION, durationMs, jsonOf } from './record.js';
import type { Round } from './round.js';
import { checkUndo } from './undos.js';
import { describeKept } from './value.js';
import { FinalError, FinalMisuse, Stall } from './verdict.js';
import {
  ChildError,
  type MapOptions,
  Restart,
  type Run,
  type Signal,
  type Step,
  StepError,
  type StepOptions,
  type UndoOptions,
  type Workflow,
  checkName,
  nameOf,
} from './workflow.js';

const { hash } = process.getBuiltinModule('node:crypto');

type StepFunction = (step: Step) => unknown;

const PROGRESS_BYTES_MAX = 1024;

/** Returns what the round's function gets. */
export function runOf(round: Round): Run {
  const { journal, history } = round;
  const [{ id, started_ms }, { data, version, round: number }] = [journal.run, history];
  let isChecked = false;
  return {
    id,
    get data() {
      if (!isChecked) exact('run.data', data);
      isChecked = true;
      return data;
    },
    version,
    round: number,
    step: (name, fn, options = {}) =>
      round.call('step', name, (call) => step(round, call, fn, options)),
    sleep: (name, duration) => round.call('sleep', name, (call) => sleep(round, call, duration)),
    wait: (name: string, signals: string | readonly string[], options = {}) =>
      round.call<never>('wait', name, (call) => wait(round, call, signals, options)),
    map: (name, child, items, options = {}) =>
      round.call('map', name, (call) => join(round, call, child, items, options)),
    call: (name, child, item, options = {}) =>
      round.call('map', name, async (call) => (await join(round, call, child, [item], options))[0]),
    undo: (name, fn, options = {}) =>
      round.direct('undo', name, () => undo(round, name, fn, options)),
    keep: () => round.direct('keep', undefined, () => round.undos.keep()),
    restart(next) {
      round.direct(
        'restart',
        undefined,
        () => (round.restart = jsonOf('the data of restart', next)),
      );
      return new Restart();
    },
    stepKey(name) {
      checkName('the name of a key', name);
      const parts = [journal.job.topic, id, `${started_ms}`, `${number}`, name];
      const text = parts.map((part) => `${Buffer.byteLength(part)}:${part}`).join('');
      return hash('sha256', text).slice(0, 32);
    },
    progress(value) {
      if (round.isOver && !round.attempts.isCallerInside) return;
      journal.progress = jsonOf('the progress', value, PROGRESS_BYTES_MAX);
      round.wake();
    },
  };
}

/** Fails the run like a job, if another language has stored a number that JavaScript would round. */
function exact<T>(name: string, value: T): T {
  const rounding = describeKept(name, value);
  if (rounding) throw new FinalError(rounding);
  return value;
}

function resultOf(call: Call): unknown {
  return exact(`the result of ${call}`, call.outcome?.value);
}

function waitMs(name: string, duration: Duration): number {
  if (typeof duration !== 'number' || !(duration < 0)) return durationMs(name, duration);
  throw new InvalidError(`${name} is ${duration}; give a duration from 0`);
}

function checkStepName(kind: string, name: string): void {
  if (!name.startsWith('~')) return;
  throw new FinalMisuse(`the name of ${titleOf(kind, name)} begins with ~; choose another one`);
}

async function step(round: Round, call: Call, fn: StepFunction, options: StepOptions<never>) {
  checkStepName('step', call.name);
  const [rules, name] = [round.attempts.rulesOf(options, true), `undo ${call.name}`];
  if (typeof fn !== 'function') throw new InvalidError(`${call} needs a function`);
  let declare: ((step?: Call) => void) | undefined;
  const { undo } = options;
  if (undo !== undefined) {
    checkUndo(call, name, undo);
    const given = (attempt: Step) => undo(resultOf(call) as never, attempt);
    const mayHaveBegun = call.hasBegun || !round.history.call('step', name).isNew;
    if (mayHaveBegun) round.undos.declare(name, given, rules);
    else declare = (step) => round.undos.declare(name, given, rules, step);
  }
  if (!call.outcome && !call.held) await attempt(round, call, fn, rules, declare);
  const { error } = await round.resume(call);
  if (error !== undefined) throw new StepError(call.name, error);
  return resultOf(call);
}

/** Resolves only if the step has ended for good. */
async function attempt(
  round: Round,
  call: Call,
  fn: StepFunction,
  rules: Rules,
  declare?: (step: Call) => void,
): Promise<void> {
  if (round.isStopping) return round.stop(call);
  const admission = round.admit(call);
  if (admission) await admission;
  if (round.attempts.isDue(call, rules)) {
    declare?.(call);
    await round.whenReady(call);
    if (!round.isStopping) await round.attempts.run(call, fn, rules);
  }
  if (!call.outcome && !call.held) return round.isStopping ? round.stop(call) : round.suspend(call);
}

function undo(round: Round, name: string, fn: StepFunction, options: UndoOptions): void {
  checkName('the name of an undo', name);
  checkStepName('undo', name);
  checkUndo(titleOf('step', name), name, fn);
  const rules = round.attempts.rulesOf(options);
  if (round.history.call('step', name).isNew) round.release();
  round.undos.declare(name, fn, rules);
}

async function sleep(round: Round, call: Call, duration: Duration): Promise<void> {
  if (!call.outcome) {
    if (round.isStopping) return round.stop(call);
    const ms = waitMs(`the duration of ${call}`, duration);
    await round.admit(call);
    if (!round.journal.hasPassed(call, 0, ms)) return round.suspend(call);
    round.journal.store(call, '{}');
  }
  await round.resume(call);
}

async function wait(
  round: Round,
  call: Call,
  signals: string | readonly string[],
  options: { timeout?: Duration | undefined },
): Promise<Signal | undefined> {
  checkNames(options, ['timeout'], InvalidError);
  const names = [signals].flat();
  if (names.length === 0) throw new InvalidError(`${call} needs the name of a signal`);
  for (const one of names) checkName(`the signal of ${call}`, one);
  const { timeout = 'forever' } = options;
  const ms = timeout === 'forever' ? undefined : waitMs('timeout', timeout);
  if (
    options.timeout === undefined &&
    typeof signals === 'string' &&
    PLAIN_DURATION.test(signals)
  ) {
    const right = `wait("${call.name}", "${call.name}", { timeout: "${signals}" })`;
    throw new InvalidError(`${call} has "${signals}" as its signal's name; write ${right}`);
  }
  if (!call.outcome) await consume(round, call, names, ms);
  const signal = round.history.consumed.get((await round.resume(call)).signal ?? -1);
  return signal && { name: signal.name!, data: exact(`the data of ${call}`, signal.data) };
}

async function consume(round: Round, call: Call, names: string[], ms?: number): Promise<void> {
  const { history, journal } = round;
  const signal = history.end ? undefined : history.oldestSignal(names);
  if (round.isStopping && (!signal || signal.sequence > history.cancelledAt)) {
    // Only a turn whose job has the cancellation has all signals before it.
    const hasSeenAll = history.cancelledAt < Infinity || history.end;
    return hasSeenAll ? round.stop(call) : round.suspend(call);
  }
  await round.admit(call);
  if (signal) {
    history.consume(signal);
    return journal.store(call, `{"signal":${signal.sequence}}`);
  }
  const former = call.isNew ? history.formerWait(names) : undefined;
  if (former) {
    const cause = `${call} is new, and ${former[0]} has consumed the ${titleOf('signal', former[1])}`;
    const advice = 'keep the old name with run.version, and retry the run';
    journal.abandon({ error: new Stall(`${cause}; ${advice}`) });
  } else if (ms !== undefined && journal.hasPassed(call, 0, ms)) {
    return journal.store(call, '{}');
  } else if (ms === undefined && !call.isWaiting) {
    // Without a deadline, nothing else would tell that the run has reached this call.
    journal.add(call, 'waiting', 'null');
  }
  return round.suspend(call);
}

/** Is `map`. */
async function join(
  round: Round,
  call: Call,
  child: Workflow | string,
  items: Iterable<unknown>,
  options: MapOptions<never>,
): Promise<unknown[]> {
  checkNames(options, ['undo'], InvalidError);
  const { undo } = options;
  if (undo !== undefined) checkUndo(call, `undo ${call.name} 99999`, undo);
  if (!call.outcome) await awaitChildren(round, call, nameOf(child), items);
  const results = call.children.map(({ state, data }) => ({ state: state!, data }));
  for (const [index, { state, data }] of results.entries()) {
    if (!undo || state !== 'completed') continue;
    const given = (attempt: Step) => undo(exact(`the result of ${call}`, data) as never, attempt);
    round.undos.declare(`undo ${call.name} ${index}`, given, round.attempts.rulesOf({}));
  }
  if (!call.outcome) {
    if (round.isStopping) return round.stop(call);
    round.journal.store(call, '{}');
  }
  await round.resume(call);
  exact(`the results of ${call}`, results);
  if (results.some(({ state }) => state !== 'completed')) throw new ChildError(call.name, results);
  return results.map(({ data }) => data);
}

async function awaitChildren(round: Round, call: Call, workflow: string, items: Iterable<unknown>) {
  if (!round.isStopping) await round.admit(call);
  if (!round.isStopping) {
    const rest = [...items].slice(call.started);
    const jsons = rest.map((item, i) => jsonOf(`item ${call.started + i}`, item));
    round.journal.startChildren(call, workflow, jsons);
  }
  if (!call.hasOpenChildren) return;
  round.cancelsChildren = round.isStopping;
  await round.suspend(call);
}
