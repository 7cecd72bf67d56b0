import type { Agent, OutgoingHttpHeaders, RequestOptions } from 'node:http';

import {
  ChronosError,
  ConfigError,
  UnavailableError,
  checkNames,
  codeOf,
  connectionError,
  kafkaPortError,
  mentionProxy,
  responseError,
} from './errors.js';
import { speaksKafka } from './kafka.js';
import { patientLookup } from './lookup.js';
import { ATTEMPT_MS, Patience } from './patience.js';
import { parseExactly } from './value.js';
import { type Latch, checkNextTick, clearTimeout, now, pause, setTimeout } from './waiting.js';

const http = process.getBuiltinModule('node:http');
const https = process.getBuiltinModule('node:https');
const { createSecureContext } = process.getBuiltinModule('node:tls');
const { URL, urlToHttpOptions } = process.getBuiltinModule('node:url');

export interface ClientOptions {
  user?: string | undefined;
  password?: string | undefined;
  /** A bearer token, or a function that is called again when the server refuses its token. */
  token?: string | (() => string | Promise<string>) | undefined;
  /** The PEM text of a private CA. */
  ca?: string | Uint8Array | undefined;
  /** The PEM text of a client certificate. */
  cert?: string | Uint8Array | undefined;
  /** The PEM text of the certificate's key. */
  key?: string | Uint8Array | undefined;
  /** How long a call may take, with its retries. The default is 30,000. */
  timeoutMs?: number | undefined;
  /** Gets the warnings of the server and the client, and failed jobs. The default is console. */
  logger?: { warn(message: string): void } | undefined;
}

type TlsOptions = { ca?: Buffer; cert?: Buffer; key?: Buffer; allowPartialTrustChain?: boolean };

export interface Request {
  /** The path below /v1. */
  path: string;
  /** JSON text. A request without it is a GET. */
  body?: string;
  /** How long the request asks the server to hold it. Each attempt gets that time as well. */
  waitMs?: number;
  abort?: Latch | undefined;
  /** The response has an application's values, whose numbers must not be rounded. */
  hasRuns?: boolean;
}

/** The URLs of this process's test servers, whose loopback port no proxy elsewhere could reach. */
export const directUrls = new Set<string>();

/** How long an aborted request waits for a response that may be on its way. */
const HANG_UP_MS = 2000;
/** A broker closes an idle connection after 60 s. */
const IDLE_MS = 30_000;
const BACKOFF_MIN_MS = 100;
const BACKOFF_MAX_MS = 2000;
/** A warning is not repeated within this time, unless WARNINGS_MAX others have come. */
const WARNING_PAUSE_MS = 60_000;
const WARNINGS_MAX = 100;
const USER_AGENT = `chronosdb-node (${process.pid})`;
const OPTIONS = ['user', 'password', 'token', 'ca', 'cert', 'key', 'timeoutMs', 'logger'];
/** A field that each success of a route has. It tells ChronosDB from another server's status 200. */
const SUCCESS_FIELDS: Record<string, string> = {
  queues: 'dead_letter_topic',
  records: 'receipts',
  receive: 'jobs',
  history: 'topics',
  complete: 'results',
  fail: 'results',
  defer: 'results',
  extend: 'results',
  commit: 'results',
  runs: 'results',
  run: 'state',
  wait: 'runs',
};

function parseUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  // The errors do not quote the text, because it may have a password.
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:') {
    throw new ConfigError('the URL is invalid; give one like "http://127.0.0.1:8080"');
  }
  if (url.username || url.password) {
    throw new ConfigError('the URL has a login; give it as the options user and password');
  }
  return url.origin + url.pathname.replace(/\/$/, '');
}

function tlsOptions(options: ClientOptions): TlsOptions {
  const bytes = (text?: string | Uint8Array) => (text ? Buffer.from(text) : undefined);
  const [ca, cert, key] = [options.ca, options.cert, options.key].map(bytes);
  const advice = "give PEM text, not a file's name";
  if (ca && !ca.includes('-----BEGIN')) throw new ConfigError(`ca is invalid; ${advice}`);
  try {
    if (cert || key) createSecureContext({ cert, key });
  } catch (cause) {
    throw new ConfigError(`cert or key is invalid; ${advice}`, { cause });
  }
  // As in Python, the given CA may be an intermediate one.
  return { ca, cert, key, allowPartialTrustChain: ca && true };
}

function bearer(token: unknown): string {
  if (typeof token === 'string' && /^[!-~]+$/.test(token.trim())) return `Bearer ${token.trim()}`;
  throw new ConfigError('the token must be a string of printable ASCII without spaces');
}

function fixedAuthorization({ user, password, token }: ClientOptions): string | undefined {
  if (!user !== !password || (user && token)) {
    throw new ConfigError('give either both user and password, or a token');
  }
  if (user) return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
  return token && typeof token !== 'function' ? bearer(token) : undefined;
}

async function fetchToken(callback: () => string | Promise<string>): Promise<string> {
  const returned = (async () => callback())().catch((error: unknown) => {
    // Its text and its fields may have the secrets of the identity provider.
    const name = error instanceof Error ? error.name : 'a value';
    throw new UnavailableError(`the token function has thrown ${name}`);
  });
  return bearer(await returned);
}

function tokenWithin(limitMs: number, token: Promise<string>): Promise<string> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    const fail = () => reject(new UnavailableError('the token function has not returned in time'));
    timer = setTimeout(fail, Math.max(limitMs, 0));
  });
  return Promise.race([token, late]).finally(() => clearTimeout(timer));
}

function parseJson(text: string, hasRuns = false): unknown {
  try {
    return hasRuns ? parseExactly(text) : JSON.parse(text);
  } catch {
    return undefined;
  }
}

function isSuccess(path: string, status: number, body: unknown): body is object {
  if (status !== 200 || typeof body !== 'object' || !body) return false;
  const needed = SUCCESS_FIELDS[path.replace(/\?.*/, '').replace(/.*\//, '')];
  return needed === undefined || needed in body;
}

/** Sends the requests of one client. It stays with a broker until a request to that one fails. */
export class Transport {
  readonly timeoutMs: number;
  readonly #urls: string[];
  readonly #options: ClientOptions;
  /** The parts of each URL, because parsing it for each request is slow. */
  readonly #targets: RequestOptions[];
  /** For each URL, when the wait ends that its last failure has asked for. */
  readonly #freeAt: number[];
  readonly #plain: Agent;
  readonly #secure: Agent;
  readonly #tls: TlsOptions;
  readonly #warnedAt = new Map<string, number>();
  #current = 0;
  #hasSucceeded = false;
  /** The value of the header. It is absent until the token function has returned. */
  #authorization?: string;
  #fetchingToken?: Promise<string>;

  constructor(urls: readonly string[], options: ClientOptions) {
    if (urls.length === 0) throw new ConfigError('the list of URLs is empty; give at least one');
    this.#urls = urls.map(parseUrl);
    this.#freeAt = urls.map(() => 0);
    checkNames(options, OPTIONS, ConfigError);
    this.#options = options;
    this.#authorization = fixedAuthorization(options);
    this.timeoutMs = options.timeoutMs ?? 30_000;
    if (!(this.timeoutMs > 0)) throw new ConfigError('timeoutMs must be a number above 0');
    this.#tls = tlsOptions(options);
    const [pooling, lookup] = [{ keepAlive: true, timeout: IDLE_MS }, patientLookup()];
    this.#plain = new http.Agent(pooling);
    this.#secure = new https.Agent({ ...pooling, ...this.#tls });
    this.#targets = this.#urls.map((url) => {
      const { protocol, hostname, port, path } = urlToHttpOptions(new URL(`${url}/v1/`));
      return {
        host: hostname,
        port,
        path,
        lookup,
        agent: protocol === 'https:' ? this.#secure : this.#plain,
      };
    });
  }

  log(message: string): void {
    (this.#options.logger ?? console).warn(`chronosdb: ${message}`);
  }

  /** Logs a message unless it was logged recently. */
  warn(message: string): void {
    if (now() - (this.#warnedAt.get(message) ?? -Infinity) < WARNING_PAUSE_MS) return;
    if (this.#warnedAt.size >= WARNINGS_MAX) this.#warnedAt.clear();
    this.#warnedAt.set(message, now());
    this.log(message);
  }

  /** Returns the pause after a number of failures in a row, of which `error` is the last. */
  backoffMs(failures: number, error: unknown): number {
    const ceiling = Math.min(BACKOFF_MIN_MS * 2 ** (failures - 1), BACKOFF_MAX_MS);
    const own = (ceiling * (1 + Math.random())) / 2;
    if (!(error instanceof UnavailableError)) return own;
    // A quota follows the user to each broker. Any other wait is only that of its URL.
    const quotaMs = error.status === 429 ? (error.retryAfterMs ?? 0) : 0;
    return own + Math.max(quotaMs, this.#freeAt[this.#current]! - now());
  }

  patience(): Patience {
    return new Patience(this.#urls.length, this.timeoutMs);
  }

  /** Repeats a request while the server is unavailable, until the timeout or its abort. */
  async call<R>(request: Request, timeoutMs = this.timeoutMs): Promise<R> {
    const [deadline, patience] = [now() + timeoutMs, this.patience()];
    for (let failures = 1; ; failures++) {
      const [beganAt, limitMs] = [now(), (request.waitMs ?? 0) + patience.shareMs(deadline)];
      try {
        return await this.attempt<R>({ ...request, limitMs });
      } catch (error) {
        patience.noteFailure(beganAt);
        const waitMs = this.backoffMs(failures, error);
        const isInTime = now() + waitMs + patience.leastMs() <= deadline;
        if (!(error instanceof UnavailableError) || !isInTime) throw error;
        this.warn(`${error.message}; trying again`);
        await pause(waitMs, request.abort);
        if (request.abort?.isSet) throw error;
      }
    }
  }

  /** Sends a request once, or twice if a token must be renewed. It throws only ChronosErrors. */
  async attempt<R>(request: Request & { limitMs: number }, mayRenew = true): Promise<R> {
    checkNextTick();
    const endsAt = now() + request.limitMs;
    const index = this.#current;
    const url = this.#urls[index]!;
    const authorization = this.#authorization ?? (await this.#authorize(request.limitMs));
    const proxying = this.#proxyingAgent(index);
    const target = this.#targets[index]!;
    try {
      const route = proxying ? { ...target, ...this.#tls, agent: proxying } : target;
      const body = await this.#exchange(index, route, request, endsAt - now(), authorization);
      this.#hasSucceeded = true;
      for (const warning of body.warnings ?? []) this.warn(warning);
      return body as R;
    } catch (thrown) {
      const error = thrown as ChronosError;
      if (error.status === 401 && typeof this.#options.token === 'function') {
        if (this.#authorization === authorization) this.#authorization = undefined;
        if (mayRenew) return this.attempt({ ...request, limitMs: endsAt - now() }, false);
      }
      const blamesBroker = error instanceof UnavailableError || error instanceof ConfigError;
      if (blamesBroker && proxying) mentionProxy(error);
      if (blamesBroker && !request.abort?.isSet) this.#leave(index, error);
      // Once a URL has worked, a strange response comes from a proxy whose server is away.
      if (error instanceof ConfigError && this.#hasSucceeded) {
        throw new UnavailableError(error.message, { cause: error.cause, status: error.status });
      }
      const hasHungUp = /^(ECONNRESET|EPIPE)$/.test(codeOf(error) ?? '') && !request.abort?.isSet;
      const mayBeKafka = hasHungUp && !this.#hasSucceeded && !proxying;
      if (mayBeKafka && (await speaksKafka(url, this.#tls, endsAt - now()))) {
        throw kafkaPortError(url);
      }
      throw error;
    }
  }

  /**
   * Returns the global agent while Node.js has given it the settings of a proxy. A copy of them
   * could differ, because they are the live environment, which that agent has read only once.
   */
  #proxyingAgent(index: number): Agent | undefined {
    const { globalAgent } = this.#targets[index]!.agent === this.#secure ? https : http;
    const { options } = globalAgent as { options?: { proxyEnv?: object } };
    return options?.proxyEnv && !directUrls.has(this.#urls[index]!) ? globalAgent : undefined;
  }

  /** Moves on from a URL that has failed, to the next of those that are free first. */
  #leave(index: number, error: ChronosError): void {
    const time = now();
    this.#freeAt[index] = time + (error.status === 429 ? 0 : (error.retryAfterMs ?? 0));
    if (index !== this.#current) return;
    const waitOf = (i: number) => Math.max(this.#freeAt[i]! - time, 0);
    const rotation = this.#urls.map((_, i) => (index + 1 + i) % this.#urls.length);
    this.#current = rotation.reduce((best, i) => (waitOf(i) < waitOf(best) ? i : best));
  }

  /** Gets a token, if the client has a function for that. Concurrent requests share the call. */
  async #authorize(limitMs: number): Promise<string | undefined> {
    const { token } = this.#options;
    if (typeof token !== 'function') return undefined;
    this.#fetchingToken ??= tokenWithin(Math.min(ATTEMPT_MS, this.timeoutMs), fetchToken(token))
      .then((fresh) => (this.#authorization = fresh))
      .finally(() => (this.#fetchingToken = undefined));
    return tokenWithin(limitMs, this.#fetchingToken);
  }

  #exchange(
    index: number,
    target: RequestOptions,
    request: Request,
    limitMs: number,
    authorization?: string,
  ) {
    const url = this.#urls[index]!;
    const { path, body, abort } = request;
    const headers: OutgoingHttpHeaders = { 'User-Agent': USER_AGENT };
    if (body !== undefined) headers['Content-Type'] = 'application/json';
    if (authorization) headers.Authorization = authorization;
    const method = body === undefined ? 'GET' : 'POST';
    const options = { ...target, path: target.path + path, method, headers };
    let cleanUp = () => {};
    return new Promise<{ warnings?: string[] }>((resolve, reject) => {
      if (abort?.isSet) throw new Error('the request was aborted');
      const sent = (url.startsWith('https:') ? https : http).request(options);
      const giveUp = () => {
        // A request that waits for a tunnel would emit no error.
        reject(new Error('no response in time'));
        sent.destroy();
      };
      let timer = setTimeout(giveUp, Math.max(limitMs, 0));
      // Closing only the sending side ends a poll, and still lets its response be read. A full
      // close could discard jobs that the server has just sent, which would cost them an attempt.
      const hangUp = () => {
        if (!sent.writableFinished) return giveUp();
        sent.socket?.end();
        clearTimeout(timer);
        timer = setTimeout(giveUp, HANG_UP_MS);
      };
      const forget = abort?.listen(hangUp);
      cleanUp = () => {
        clearTimeout(timer);
        forget?.();
      };
      sent.on('error', reject).on('response', (response) => {
        const chunks: Buffer[] = [];
        response.on('error', reject).on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('end', () => {
          cleanUp(); // Another request may get the socket now.
          const text = (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks)).toString();
          const [status, parsed] = [response.statusCode ?? 0, parseJson(text, request.hasRuns)];
          if (isSuccess(path, status, parsed)) resolve(parsed);
          else reject(responseError(url, path, status, parsed, response.headers['retry-after']));
        });
      });
      sent.end(body);
    }).catch((error: Error) => {
      cleanUp();
      throw error instanceof ChronosError ? error : connectionError(url, error);
    });
  }
}
