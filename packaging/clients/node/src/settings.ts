import type { Duration } from './record.js';

/** The settings of `chronos queue create`, with the same defaults. */
export interface QueueSettings {
  attempts?: number | undefined;
  /** The wait before the first retry. A handler sets another wait with `RetryError`. */
  backoff?: Duration | undefined;
  /** Multiplies the wait for each further retry. The default is 3. */
  backoffFactor?: number | undefined;
  /** The longest wait. The default is an hour, or 10 times `backoff` if that is longer. */
  backoffMax?: Duration | undefined;
  /** Lengthens a retry's wait at random by up to this share. The default is 0.2; tests want 0. */
  backoffJitter?: number | undefined;
  /** How long a worker holds a job without renewing its lock. */
  lock?: Duration | undefined;
  /** The time limit of an attempt, or "forever". The default is 12 hours. */
  timeout?: Duration | undefined;
  deadLetterRetention?: Duration | undefined;
  /** A job is dropped while another with its ID is unfinished. */
  unique?: boolean | undefined;
  /** Jobs with the same key run in order, one at a time. */
  ordered?: boolean | undefined;
  /** The keys take turns. */
  fair?: boolean | undefined;
  /** The most jobs that start, such as "100/s". */
  rate?: string | undefined;
  keyRate?: string | undefined;
  noBurst?: boolean | undefined;
  /** Health and alerts do not report ready jobs without a worker. */
  noWorkerWarning?: boolean | undefined;
  /** The most jobs that all workers together run at once. */
  concurrency?: number | undefined;
  keyConcurrency?: number | undefined;
  partitions?: number | undefined;
  replicas?: number | undefined;
  /** The queues of this queue's group, the most urgent first, or a weight for each. */
  priorities?: string[] | Record<string, number> | undefined;
}
