// Starts real servers for the browser tests and the demo. Each deployment has a temporary
// directory, free ports and its own profiles, so it never touches a developer's server.

import { spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import https from 'node:https';
import net from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';

/** @typedef {import('node:child_process').ChildProcessWithoutNullStreams} Child */
/** @typedef {{name: string, password: string}} User */

export const repository = path.resolve(import.meta.dirname, '../../..');
const binary = path.resolve(process.env.CHRONOS_BIN || path.join(repository, 'bin/chronos'));

const waitMaxMs = 60_000;
const pollMs = 50;
const outputCharsMax = 64 << 10;

/**
 * Calls attempt until it no longer throws, and returns its result.
 * @template T
 * @param {() => Promise<T>} attempt
 */
export async function eventually(attempt) {
  for (const deadline = Date.now() + waitMaxMs; ; await delay(pollMs)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** @type {Set<number>} */
const portsGiven = new Set();

// The port is below the kernel's range for outgoing connections, which therefore cannot take it
// while its server restarts.
async function freePort() {
  return eventually(async () => {
    const port = randomInt(10_000, 20_000);
    if (portsGiven.has(port)) throw new Error('no port is free');
    portsGiven.add(port);
    const probe = net.createServer().listen(port, '127.0.0.1');
    await once(probe, 'listening');
    await once(probe.close(), 'close');
    return port;
  });
}

/** A running program. It keeps the end of its output. */
class Program {
  output = '';

  /** @param {Child} child */
  constructor(child) {
    this.child = child;
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (data) => (this.output = (this.output + data).slice(-outputCharsMax)));
    }
    child.on('error', (error) => (this.output += error.message));
    child.stdin.on('error', () => {}); // The exit code says why a program has not read its input.
    /** @type {Promise<number | null>} the exit code */
    this.ended = new Promise((resolve) => child.on('close', resolve));
  }

  /** Sends a signal, and waits for the program's end. @param {NodeJS.Signals} signal */
  async stop(signal = 'SIGTERM') {
    this.child.kill(signal);
    await this.ended;
  }
}

/** One server process. It keeps its ports and its data across restarts. */
export class Broker {
  /** @type {Program | undefined} */
  program;

  /**
   * @param {Deployment} deployment
   * @param {{url: string, kafka: string, flags: string[]}} options
   */
  constructor(deployment, { url, kafka, flags }) {
    this.deployment = deployment;
    /** The console's URL, which ends with a slash. */
    this.url = url;
    this.kafka = kafka;
    this.flags = flags;
  }

  /** Starts the process, and waits until it is ready. */
  async start() {
    const program = this.deployment.spawn(binary, ['serve', ...this.flags]);
    this.program = program;
    await new Promise((resolve, reject) => {
      // The banner shows that this process, and no other, has the ports.
      program.child.stdout.on(
        'data',
        () => program.output.includes('Kafka clients:') && resolve(0),
      );
      program.ended.then(() => reject(new Error(`the server has ended:\n${program.output}`)));
    });
    await eventually(() => this.api('GET', 'health/ready'));
  }

  async stop() {
    await this.program?.stop('SIGTERM');
  }

  async kill() {
    await this.program?.stop('SIGKILL');
  }

  /**
   * Sends a request, by default as the administrator, and returns any response.
   * @param {string} method
   * @param {string} route such as 'v1/schedules?topic=orders'
   * @param {unknown} [body]
   * @param {User | null} [user] null for an anonymous request
   * @returns {Promise<{status: number, body: any}>}
   */
  async request(method, route, body, user = this.deployment.admin) {
    const request = (this.url.startsWith('https:') ? https : http).request(
      this.url + route.replace(/^\//, ''),
      {
        method,
        agent: false, // A kept connection would break at a restart.
        ca: this.deployment.caFile && fs.readFileSync(this.deployment.caFile),
        auth: user && `${user.name}:${user.password}`,
        headers: body === undefined ? {} : { 'Content-Type': 'application/json' },
        signal: AbortSignal.timeout(waitMaxMs),
      },
    );
    const [response] = await once(request.end(JSON.stringify(body)), 'response');
    const content = await text(response);
    const isJSON = response.headers['content-type']?.includes('json');
    return { status: response.statusCode, body: isJSON ? JSON.parse(content) : content };
  }

  /**
   * Like request, but returns only the body, and throws unless the request succeeds.
   * @param {Parameters<Broker['request']>} args
   */
  async api(...args) {
    const { status, body } = await this.request(...args);
    if (status >= 300) throw new Error(`${args[0]} ${args[1]}: ${status} ${JSON.stringify(body)}`);
    return body;
  }
}

/**
 * @typedef {object} Options
 * @property {number} [brokers] 1 by default, which is a single node
 * @property {boolean} [secure] with TLS, SASL and enforced ACLs
 * @property {boolean} [plainHTTP] keeps the HTTP port of a secure server without TLS
 * @property {string[] | ((url: string) => Promise<string[]>)} [flags] further flags of chronos
 *   serve, which may depend on the console's URL
 */

/** A single node or a cluster, with the programs that use it. close removes all of it. */
export class Deployment {
  dir = fs.mkdtempSync(path.join(os.tmpdir(), 'chronos-console-'));
  /** @type {Broker[]} in the order of their node IDs, from 1 */
  brokers = [];
  /** @type {User | null} the super user of a secure deployment */
  admin = null;
  /** @type {string | undefined} */
  caFile;
  /** @type {Set<Program>} */
  #programs = new Set();
  /** @type {NodeJS.ProcessEnv} */
  #env = {
    PATH: `${this.dir}/bin:${process.env.PATH}`,
    HOME: this.dir,
    XDG_CONFIG_HOME: this.dir,
  };

  #remove = () => {
    for (const program of this.#programs) program.child.kill('SIGKILL');
    fs.rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
  };

  constructor() {
    process.on('exit', this.#remove);
  }

  /** The console's URL at the first broker. */
  get url() {
    return this.brokers[0].url;
  }

  /** @param {Options} options */
  async create({ brokers = 1, secure = false, plainHTTP = false, flags = [] } = {}) {
    if (!fs.existsSync(binary)) {
      throw new Error(`${binary} does not exist; run make build, or set CHRONOS_BIN`);
    }
    fs.mkdirSync(path.join(this.dir, 'bin'));
    fs.symlinkSync(binary, path.join(this.dir, 'bin/chronos'));
    await (secure ? this.#configureSecure(brokers, plainHTTP) : this.#configureOpen(brokers));
    const more = Array.isArray(flags) ? flags : await flags(this.url);
    for (const broker of this.brokers) broker.flags.push('--journal-size=64MiB', ...more);
    await this.start();
  }

  /** Starts all brokers, also after stop or kill. */
  async start() {
    await Promise.all(this.brokers.map((broker) => broker.start()));
  }

  async stop() {
    await Promise.all(this.brokers.map((broker) => broker.stop()));
  }

  async kill() {
    await Promise.all(this.brokers.map((broker) => broker.kill()));
  }

  /** @param {number} count */
  async #configureOpen(count) {
    const address = async () => `127.0.0.1:${await freePort()}`;
    const peers = await Promise.all(Array.from({ length: count }, address));
    for (const [i, peer] of peers.entries()) {
      const [kafka, web] = [await address(), await address()];
      const flags = [`--data-dir=data-${i + 1}`, `--kafka-addr=${kafka}`, `--http-addr=${web}`];
      if (count > 1) {
        const all = peers.map((one, j) => `${j + 1}@${one}`);
        flags.push(`--node-id=${i + 1}`, `--peer-addr=${peer}`, `--peers=${all}`);
      }
      this.brokers.push(new Broker(this, { url: `http://${web}/`, kafka, flags }));
    }
    this.#env.CHRONOS_BOOTSTRAP = this.brokers.map((broker) => broker.kafka).join();
  }

  /**
   * The brokers of chronos secure share their ports, so each gets its own loopback address.
   * @param {number} count
   * @param {boolean} plainHTTP
   */
  async #configureSecure(count, plainHTTP) {
    const hosts = Array.from({ length: count }, (_, i) => `127.0.0.${i + 1}`);
    const [kafka, mtls, peer, web] = await Promise.all([1, 2, 3, 4].map(freePort));
    await this.chronos([
      ...['secure', 'sec', '--profile=admin', ...hosts.map((host) => `--host=${host}`)],
      ...[`--kafka-port=${kafka}`, `--mtls-port=${mtls}`, `--peer-port=${peer}`],
      `--http-port=${web}`,
    ]);
    this.caFile = path.join(this.dir, 'sec/ca.crt');
    const password = fs.readFileSync(path.join(this.dir, 'sec/admin.password'), 'utf8').trim();
    this.admin = { name: 'admin', password };
    const protocol = plainHTTP ? 'http' : 'https';
    for (const host of hosts) {
      const flags = [`--config=sec/${host}/chronosdb.yaml`, `--http-protocol=${protocol}`];
      const url = `${protocol}://${host}:${web}/`;
      this.brokers.push(new Broker(this, { url, kafka: `${host}:${kafka}`, flags }));
    }
  }

  /**
   * Starts a program in the deployment's directory. It runs until close at the latest.
   * @param {string} command
   * @param {string[]} args
   */
  spawn(command, args) {
    const program = new Program(spawn(command, args, { cwd: this.dir, env: this.#env }));
    this.#programs.add(program);
    program.ended.then(() => this.#programs.delete(program));
    return program;
  }

  /** Starts a chronos command that keeps running, such as a worker. @param {string[]} args */
  background(args) {
    return this.spawn(binary, args);
  }

  /**
   * Runs a chronos command as the administrator, and returns its standard output. It throws unless
   * the command succeeds.
   * @param {string | string[]} command the arguments; a string is split at spaces
   * @param {string | Uint8Array} [input] the standard input
   */
  async chronos(command, input) {
    const args = typeof command === 'string' ? command.split(' ') : command;
    const program = this.background(args);
    /** @type {Buffer[]} */
    const chunks = [];
    program.child.stdout.on('data', (chunk) => chunks.push(chunk));
    program.child.stdin.end(input);
    const code = await program.ended;
    if (code !== 0) throw new Error(`chronos ${args.join(' ')}: exit ${code}\n${program.output}`);
    return Buffer.concat(chunks).toString();
  }

  /** Like chronos, for a shell's command line. @param {string} line */
  async shell(line) {
    const program = this.spawn('sh', ['-c', line]);
    program.child.stdin.end();
    const code = await program.ended;
    if (code !== 0) throw new Error(`${line}: exit ${code}\n${program.output}`);
  }

  /** Broker.api of the first broker. @param {Parameters<Broker['request']>} args */
  api(...args) {
    return this.brokers[0].api(...args);
  }

  /** Broker.request of the first broker. @param {Parameters<Broker['request']>} args */
  request(...args) {
    return this.brokers[0].request(...args);
  }

  /**
   * Creates a user of a secure deployment.
   * @param {string} name
   * @param {string[]} grants flags of chronos user create, such as '--read=orders'
   * @returns {Promise<User>}
   */
  async createUser(name, ...grants) {
    const password = crypto.randomUUID();
    await this.chronos(['user', 'create', name, '--password-file=-', ...grants], password);
    return { name, password };
  }

  async close() {
    await Promise.all([...this.#programs].map((program) => program.stop('SIGKILL')));
    process.off('exit', this.#remove);
    this.#remove();
  }
}
