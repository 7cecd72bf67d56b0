/** The parts of a problem response that the client uses. */
export interface Problem {
  type: string;
  detail: string;
  receipts?: unknown[];
}

interface Details {
  cause?: unknown;
  status?: number;
  problem?: Problem;
  retryAfterMs?: number;
}

/** The base of the client's errors. */
export class ChronosError extends Error {
  override name = 'ChronosError';
  /** The HTTP status, if there was a response. */
  readonly status?: number;
  /** The server's description, if it sent one. */
  readonly problem?: Problem;
  readonly retryAfterMs?: number;

  constructor(message: string, { cause, ...details }: Details = {}) {
    super(message, cause === undefined ? {} : { cause });
    Object.assign(this, details);
  }
}

/** The URL or the TLS settings are wrong, or another program listens at the URL. */
export class ConfigError extends ChronosError {
  override name = 'ConfigError';
}

/** The login has failed, or the user lacks a permission. */
export class AuthError extends ChronosError {
  override name = 'AuthError';
}

/** The queue does not exist. */
export class NotFoundError extends ChronosError {
  override name = 'NotFoundError';
}

/** The client or the server has refused an argument. The call has had no effect. */
export class InvalidError extends ChronosError {
  override name = 'InvalidError';
}

/** No server has completed the call in time. It may or may not have taken effect. */
export class UnavailableError extends ChronosError {
  override name = 'UnavailableError';
}

/** The run has not ended within the timeout of `result`. It goes on. */
export class TimeoutError extends ChronosError {
  override name = 'TimeoutError';
}

/** A handler has ignored the end of its time limit. Only the end of the process can stop it. */
export class StuckError extends ChronosError {
  override name = 'StuckError';
}

const PROBLEM_PREFIX = 'urn:chronosdb:problem:';
const UNCONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|ERR_PROXY_TUNNEL)$/;
const URL_ADVICE =
  "give the URL of the server's --http-addr (port 8080 by default), not of its Kafka port, " +
  'and check whether it needs http:// or https://';
const PROXY_ADVICE = 'check http_proxy or https_proxy and its login, or add the host to no_proxy';
/** The requests that name only one queue, so that nothing else can be missing. */
const QUEUE_IN_PATH = /(?<=^queues\/)[^/]+(?=\/(records|receive|runs)$)|(?<=\?topic=)[^&]+/;

/** Explains a response that is not the success of a ChronosDB server. */
export function responseError(
  url: string,
  path: string,
  status: number,
  body: unknown,
  retryAfter?: string,
): ChronosError {
  const claimed = body as Partial<Problem> | null | undefined;
  const problem = String(claimed?.type).startsWith(PROBLEM_PREFIX) ? (body as Problem) : undefined;
  const details = { status, problem };
  // Another program's response is not quoted, because it may repeat the credentials.
  const text = problem?.detail ?? `${url} responds with status ${status}`;
  if (isTransient(status)) {
    return new UnavailableError(text, { ...details, retryAfterMs: 1000 * Number(retryAfter) || 0 });
  }
  if (status === 401) {
    return new AuthError(`${text}; check the client's user and password, or its token`, details);
  }
  if (status === 407) return new ConfigError(`the proxy of ${url} refuses the login`, details);
  if (status === 413) return new InvalidError(text, details);
  if (!problem || problem.type === `${PROBLEM_PREFIX}unknown-path`) {
    const prefix = /\/\/[^/]+(\/.+)/.exec(url)?.[1];
    const advice = prefix ? `check or remove the URL's path ${prefix}; ${URL_ADVICE}` : URL_ADVICE;
    return new ConfigError(`${url} is not ChronosDB's API (status ${status}); ${advice}`, details);
  }
  if (status === 403) return new AuthError(text, details);
  if (status === 404) {
    const name = QUEUE_IN_PATH.exec(path)?.[0].replaceAll('+', ' ');
    const missing = name ? `there is no queue ${decodeURIComponent(name)}` : text.split(';')[0];
    return new NotFoundError(
      `${missing}; check the name, or create the queue with declare()`,
      details,
    );
  }
  return new InvalidError(text, details);
}

function isTransient(status: number): boolean {
  return status >= 500 || status === 408 || status === 429;
}

/** Only Node.js knows whether no_proxy has exempted the request. */
export function mentionProxy(error: ChronosError): void {
  error.message += `; the request may go through a proxy, so also ${PROXY_ADVICE}`;
}

export function kafkaPortError(url: string): ConfigError {
  const advice = "give the URL of the server's --http-addr, whose default port is 8080";
  return new ConfigError(`${url} is Kafka's port; ${advice}`);
}

/** Returns the code of the system's error behind a request without a response, if any. */
export function codeOf(error: ChronosError): string | undefined {
  return (error.cause as NodeJS.ErrnoException | undefined)?.code;
}

/** Reports whether a failed request may have taken effect. */
export function isInDoubt(error: ChronosError): boolean {
  if (error.status !== undefined) return error.status >= 500;
  return error.cause !== undefined && !UNCONNECTED.test(codeOf(error) ?? '');
}

/** Refuses a misspelled option, which JavaScript would ignore. */
export function checkNames(options: object, known: string[], Kind: typeof ChronosError): void {
  if (typeof options !== 'object' || !options || Array.isArray(options)) {
    throw new Kind(`the options must be an object with any of ${known.join(', ')}`);
  }
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown) throw new Kind(`unknown option ${unknown}; the options are ${known.join(', ')}`);
}

/** Explains a request without a complete response. */
export function connectionError(url: string, cause: NodeJS.ErrnoException): ChronosError {
  const code = cause.code ?? '';
  const status = (cause as { statusCode?: number }).statusCode;
  if (code === 'ERR_PROXY_TUNNEL' && status) {
    const Kind = isTransient(status) ? UnavailableError : ConfigError;
    return new Kind(`the proxy refuses a tunnel to ${url} with status ${status}`, { cause });
  }
  if (/CERT|SIGNATURE|ISSUER/.test(code)) {
    const advice = "check the host name, and give the PEM text of the server's CA as the option ca";
    return new ConfigError(`TLS with ${url} has failed: ${cause.message}; ${advice}`, { cause });
  }
  if (/^(HPE_|EPROTO$|ERR_SSL_|ERR_INVALID_)/.test(code)) {
    return new ConfigError(`cannot talk to ${url} (${code}); ${URL_ADVICE}`, { cause });
  }
  const advice = 'check that the server runs, and that this is its --http-addr, not its Kafka port';
  return new UnavailableError(`cannot reach ${url}: ${code || cause.message}; ${advice}`, {
    cause,
  });
}
