// The package is built once, as CommonJS, so that `import` and `require` get the same classes.
export { Client, Queue } from './client.js';
export type { QueueSettings } from './client.js';
export {
  AuthError,
  ChronosError,
  ConfigError,
  InvalidError,
  NotFoundError,
  UnavailableError,
} from './errors.js';
export { Defer, FinalError, RetryError } from './job.js';
export type { Handler, Job } from './job.js';
export { BatchError } from './producer.js';
export type { Added } from './producer.js';
export type { AddOptions, Duration } from './record.js';
export type { JobState, JobStatus } from './status.js';
export type { ClientOptions } from './transport.js';
export type { Worker, WorkOptions } from './worker.js';
