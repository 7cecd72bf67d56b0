// A server for an application's tests, with any test runner.
import type { ChildProcess } from 'node:child_process';

import { Client } from './client.js';
import { ChronosError, ConfigError, InvalidError, checkNames } from './errors.js';
import { type Duration, durationMs, durationText } from './record.js';
import { type ClientOptions, Transport, directUrls } from './transport.js';
import { checkNextTick, clearTimeout, setTimeout } from './waiting.js';
import { DRAIN_TO_END, type Workflows } from './workflows.js';

const { execFile, spawn } = process.getBuiltinModule('node:child_process');
const { createInterface } = process.getBuiltinModule('node:readline');

export interface ServerOptions extends Pick<ClientOptions, 'logger'> {
  /** The server's program. The default is `chronos` on the PATH. */
  binary?: string | undefined;
  /** More flags for `chronos serve`. */
  args?: readonly string[] | undefined;
}

export interface TestServer extends AsyncDisposable {
  readonly client: Client;
  /** The URL for another `Client`. */
  readonly url: string;
  /** The address for Kafka clients. */
  readonly bootstrap: string;
  /**
   * Moves the server's clock forward. The jobs that were due meanwhile are then ready. With `drain`,
   * it drains that workflow queue first, at each due time on the way, and at the end. Only then does
   * it throw the first unexpected exception of a step.
   */
  advance(by: Duration, options?: { drain?: Workflows | undefined }): Promise<void>;
  /** Returns the server's time, from which a test must compute due times. */
  now(): Promise<Date>;
  /**
   * Forwards the committed rows of PostgreSQL's outbox to this server, as `chronos outbox` does. It
   * creates the table if that is missing, so call it before the first `add` with `tx` too.
   */
  forwardOutbox(databaseUrl: string): Promise<void>;
  /** Stops the server, which deletes its data. `await using` does that too. */
  close(): Promise<void>;
}

interface Addresses {
  http_addr: string;
  kafka_addr: string;
}

const START_MS = 60_000;
const ADVANCE_MS = 300_000;
const STUCK_RECORD_MS = 1000;
const OUTPUT_CHARACTERS_MAX = 4000;
/** A flag overrides a variable, but not an earlier flag. */
const ADDRESSES = { CHRONOS_KAFKA_ADDR: '127.0.0.1:0', CHRONOS_HTTP_ADDR: '127.0.0.1:0' };

/** The servers that end with this process, if a test does not close them. */
const running = new Set<ChildProcess>();
process.once('exit', () => running.forEach((server) => server.kill()));

/** Starts `chronos serve --dev` with its own ports, data and clock. */
export async function startServer(options: ServerOptions = {}): Promise<TestServer> {
  checkNames(options, ['binary', 'args', 'logger'], ConfigError);
  checkNextTick();
  const { binary = 'chronos', args = [], logger } = options;
  // The settings of a developer's own server must not reach this one.
  const env = Object.entries(process.env).filter(([name]) => !name.startsWith('CHRONOS_'));
  const server = spawn(binary, ['serve', '--dev', '--log-format=json', ...args], {
    env: { ...Object.fromEntries(env), ...ADDRESSES },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  running.add(server);
  const exited = new Promise((resolve) => server.once('close', resolve));
  void exited.then(() => running.delete(server));
  const { http_addr, kafka_addr } = await awaitAddresses(server, binary);
  // A server that a test forgets to close does not keep the process alive.
  const handles = [server, server.stderr as unknown as Pick<ChildProcess, 'ref' | 'unref'>];
  for (const handle of handles) handle.unref();
  const url = `http://${http_addr}`;
  directUrls.add(url);
  void exited.then(() => directUrls.delete(url));
  const transport = new Transport([url], { logger });
  async function close(): Promise<void> {
    for (const handle of handles) handle.ref();
    server.kill();
    await exited;
  }
  return {
    client: new Client(url, { logger }),
    url,
    bootstrap: kafka_addr,
    async advance(by, options = {}) {
      checkNames(options, ['drain'], InvalidError);
      if (options.drain) await advanceDraining(transport, durationMs('by', by), options.drain);
      else await advance(transport, by);
    },
    async now() {
      return new Date(await readClock(transport));
    },
    forwardOutbox(databaseUrl) {
      const flags = ['--create-table', '--once', '--bootstrap', kafka_addr];
      return new Promise((resolve, reject) => {
        const line = ['outbox', ...flags, '--', databaseUrl];
        execFile(binary, line, { env: Object.fromEntries(env) }, (error, _, stderr) => {
          // The error's own message quotes the URL's password.
          if (error) reject(new ChronosError(`cannot forward the outbox: ${stderr.trim()}`));
          else resolve();
        });
      });
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

async function readClock(transport: Transport): Promise<number> {
  return (await transport.call<{ now_ms: number }>({ path: 'clock' })).now_ms;
}

async function advance(transport: Transport, by: Duration): Promise<void> {
  // It is not retried, because the clock would move twice.
  const body = JSON.stringify({ by: durationText(by) });
  await transport.attempt({ path: 'clock/advance', body, limitMs: ADVANCE_MS });
}

async function advanceDraining(transport: Transport, ms: number, queue: Workflows): Promise<void> {
  const path = `schedules?topic=${encodeURIComponent(queue.name)}&order=due&limit=1`;
  let failure = (await queue[DRAIN_TO_END]()).stepFailure;
  // The clock also runs by itself, so only the jumps count. They reach a deadline that is `ms` away.
  for (let leftMs = ms; leftMs > 0;) {
    const { schedules } = await transport.call<{ schedules: { due_ms: number }[] }>({ path });
    const untilMs = (schedules[0]?.due_ms ?? Infinity) - (await readClock(transport));
    const jumpMs = Math.min(Math.max(untilMs, 1), leftMs);
    await advance(transport, jumpMs);
    leftMs -= jumpMs;
    const { count, stepFailure } = await queue[DRAIN_TO_END]();
    failure ??= stepFailure;
    // An overdue record that gives no turn is paused, and would hold the clock back.
    if (count === 0 && untilMs < -STUCK_RECORD_MS && leftMs > 0) {
      await advance(transport, leftMs);
      break;
    }
  }
  if (failure) throw failure.error;
}

/** Reads the server's log until it names the ports. */
function awaitAddresses(server: ChildProcess, binary: string): Promise<Addresses> {
  const timer = setTimeout(() => server.kill('SIGKILL'), START_MS);
  return new Promise<Addresses>((resolve, reject) => {
    let output = '';
    createInterface(server.stderr!).on('line', (line) => {
      output = `${output}\n${line}`.slice(-OUTPUT_CHARACTERS_MAX);
      if (line.includes('"msg":"serving"')) resolve(JSON.parse(line) as Addresses);
    });
    server.once('close', () => reject(new ConfigError(`${binary} has not started:${output}`)));
    server.on('error', (cause) => {
      const advice =
        'install it with "CGO_ENABLED=0 go install ./cmd/chronos" in a clone of ChronosDB, ' +
        'and put it on the PATH';
      reject(new ConfigError(`cannot run ${binary}: ${cause.message}; ${advice}`, { cause }));
    });
  }).finally(() => clearTimeout(timer));
}
