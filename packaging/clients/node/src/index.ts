// The package is built once, as CommonJS, so that `import` and `require` get the same classes.
// Its files take Node.js's modules from `process`, because an ES module's bundle has no `require`.
export { Client, Queue } from './client.js';
export {
  AuthError,
  ChronosError,
  ConfigError,
  InvalidError,
  NotFoundError,
  StuckError,
  TimeoutError,
  UnavailableError,
} from './errors.js';
export type { Around, HandleOptions, Handling } from './handling.js';
export type { EndState } from './history.js';
export type { Handler, Job } from './job.js';
export type { Transaction } from './outbox.js';
export { BatchError } from './producer.js';
export type { Added } from './producer.js';
export type {
  AddOptions,
  CancelOptions,
  Duration,
  JobOptions,
  TransactionOptions,
} from './record.js';
export type { QueueSettings } from './settings.js';
export type { JobState, JobStatus } from './status.js';
export type { ClientOptions } from './transport.js';
export { Defer, FinalError, RetryError } from './verdict.js';
export type { WorkOptions, Worker, WorkerOptions } from './worker.js';
export { ChildError, RunFailed, StepError, workflow } from './workflow.js';
export type {
  MapOptions,
  Restart,
  Run,
  Signal,
  Step,
  StepOptions,
  Stored,
  UndoOptions,
  Workflow,
} from './workflow.js';
export { Workflows } from './workflows.js';
export type {
  RunOutcome,
  RunState,
  RunStatus,
  SignalOptions,
  StartOptions,
  WorkflowSettings,
} from './workflows.js';
