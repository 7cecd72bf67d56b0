// Plays the workflows of the scripts in workflows/, whose README describes them.
import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { createRequire } from 'node:module';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import * as chronosdb from 'chronosdb';

interface Line {
  op: string;
  args: string[];
  options: Record<string, string>;
  body: Line[];
  clauses: Line[];
}

interface Request {
  op: string;
  url: string;
  queue: string;
  workflows: Line[];
  id: string;
}

type Verdict = Record<'value' | 'raise' | 'delay' | 'as', string>;

function secondCopy(): typeof chronosdb {
  const require = createRequire(import.meta.url);
  for (const path of Object.keys(require.cache)) delete require.cache[path];
  return require('chronosdb');
}

function errorOf(kind: string, delay: string, wrapping?: string): Error {
  const library = wrapping === 'foreign' ? secondCopy() : chronosdb;
  const duration = delay as chronosdb.Duration;
  const errors: Record<string, () => Error> = {
    outage: () => new Error('the bank is down'),
    bug: () => new Error('a bug'),
    final: () => new library.FinalError('the card is stolen'),
    retry: () => new library.RetryError('too many requests', duration),
    defer: () => new library.Defer(duration),
  };
  const error = errors[kind]();
  return wrapping === 'group' ? new AggregateError([error], 'several') : error;
}

const clauseOf = (line: Line, op: string) => line.clauses.find((one) => one.op === op)?.body ?? [];

/** Plays lines one after the other. */
class Branch {
  readonly run: chronosdb.Run;
  readonly url: string;
  /** The last result, the data of the last signal, and the error that is being handled. */
  it: unknown = null;
  signal: unknown = null;
  error: unknown;

  constructor(run: chronosdb.Run, url: string) {
    [this.run, this.url] = [run, url];
  }

  fork(): Branch {
    return Object.assign(new Branch(this.run, this.url), this);
  }

  async play(lines: Line[]): Promise<unknown> {
    for (const line of lines) this.it = await this.perform(line);
    return this.it;
  }

  async perform(line: Line): Promise<unknown> {
    const { run } = this;
    const [name, ...rest] = line.args;
    const values = this.arguments(line);
    switch (line.op) {
      case 'step': {
        const step = async ({ attempt, signal }: chronosdb.Step) => {
          await this.fork().play(line.body);
          return this.act({ name, arguments: values, attempt }, signal);
        };
        return run.step(name, step, this.options(line));
      }
      case 'undo': {
        const undo = async () => {
          await this.fork().play(line.body);
          return this.act({ name, arguments: values });
        };
        run.undo(name, 'bad' in line.options ? (7 as never) : undo, this.options(line));
        return this.it;
      }
      case 'keep':
        run.keep();
        return this.it;
      case 'sleep':
        await run.sleep(name, rest[0] as chronosdb.Duration);
        return this.it;
      case 'wait':
        return (this.signal = (await run.wait(name, rest, this.options(line)))?.data ?? null);
      case 'map':
        return run.map(name, rest[0], rest.slice(1), this.options(line));
      case 'call':
        return run.call(name, rest[0], rest[1], this.options(line));
      case 'restart':
        return run.restart(values?.[0] ?? null);
      case 'progress':
        run.progress(name);
        return this.it;
      case 'value':
        return values ? values[0] : name;
      case 'mark':
        this.act({ name, mark: true }).catch(console.error);
        return this.it;
      case 'raise':
        throw name ? errorOf(name, '', line.options.as) : this.error;
      case 'if': {
        const conditions = Object.entries(line.options);
        const holds = conditions.every(([name, text]) => `${this.read(name, line)}` === text);
        return this.play(holds ? line.body : clauseOf(line, 'else'));
      }
      case 'try':
        return this.attempt(line);
      case 'branch':
        return this.play(line.body);
      case 'all':
        return this.join(line.body, Number(line.options.limit ?? Infinity));
      case 'race':
        return Promise.race(line.body.map((one) => this.fork().perform(one)));
      default:
        throw new SyntaxError(`cannot play ${line.op}`);
    }
  }

  read(name: string, line: Line): unknown {
    if (name === 'key') return this.run.stepKey(line.args[0]);
    return name === 'it' || name === 'signal' ? this[name] : Reflect.get(this.run, name);
  }

  arguments(line: Line): unknown[] | undefined {
    return line.options.with?.split(',').map((name) => this.read(name, line));
  }

  options(line: Line): object {
    const options: Record<string, unknown> = {};
    for (const [name, text] of Object.entries(line.options)) {
      if (name !== 'with' && name !== 'bad') options[name] = /^\d+$/.test(text) ? +text : text;
    }
    if (options.undo === '') {
      const name = `undo ${line.args[0]}`;
      options.undo = (result: unknown) => this.act({ name, arguments: [result] });
    }
    return options;
  }

  async act(effect: object, signal?: AbortSignal): Promise<string> {
    const body = JSON.stringify({ ...effect, id: this.run.id });
    // The first call of fetch loads so much that it would count against a step's time limit.
    const sent = httpRequest(`${this.url}/effect`, { method: 'POST', signal }).end(body);
    const [response] = await once(sent, 'response');
    const verdict = (await json(response)) as Verdict;
    if (verdict.raise) throw errorOf(verdict.raise, verdict.delay, verdict.as);
    return verdict.value;
  }

  async attempt(line: Line): Promise<unknown> {
    try {
      return await this.play(line.body);
    } catch (error) {
      const clause = line.clauses.find(
        ({ op, args }) => op === 'catch' && (!args.length || args.includes((error as Error).name)),
      );
      if (!clause) throw error;
      return await Object.assign(this.fork(), { error }).play(clause.body);
    } finally {
      await this.play(clauseOf(line, 'finally'));
    }
  }

  /** Like the usual limiters, it begins the next branch however the last one has ended. */
  join(lines: Line[], limit: number): Promise<unknown[]> {
    const waiting: (() => void)[] = [];
    const limited = async (line: Line, index: number) => {
      if (index >= limit) await new Promise<void>((begin) => waiting.push(begin));
      try {
        return await this.fork().perform(line);
      } finally {
        waiting.shift()?.();
      }
    };
    return Promise.all(lines.map(limited));
  }
}

let worker: chronosdb.Worker | undefined;
for await (const text of createInterface({ input: process.stdin })) {
  const request: Request = JSON.parse(text);
  const workflows = request.workflows.map(({ args, options, body }) =>
    chronosdb.workflow(args[0], (run) => new Branch(run, request.url).play(body), {
      version: Number(options.version ?? 1),
    }),
  );
  const queue = new chronosdb.Client(request.url).workflows(request.queue, workflows);
  let reply = {};
  switch (request.op) {
    case 'drain':
      await queue.drain().catch(console.error); // The test judges by the run's state.
      break;
    case 'start':
      worker = queue.work({ concurrency: 8 });
      break;
    case 'close':
      await worker?.close();
      break;
    case 'get': {
      const status = await queue.get(request.id);
      reply = { ...status, stalled_children: status?.stalledChildren };
    }
  }
  console.log(JSON.stringify(reply));
}
