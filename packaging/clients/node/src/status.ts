// A job's status, as the server states it in the history of its ID.

/** `unknown` means that a part of the history is missing. Later servers may add states. */
export type JobState =
  | 'scheduled'
  | 'recurring'
  | 'paused'
  | 'cancelled'
  | 'expired'
  | 'ended'
  | 'delivered'
  | 'ready'
  | 'running'
  | 'retrying'
  | 'blocked'
  | 'dead'
  | 'completed'
  | 'dropped'
  | 'unknown';

export interface JobStatus {
  state: JobState;
  /** The state as a sentence. */
  summary: string;
  /** The next due time of a pending job, or the time of a retrying job's next attempt. */
  due?: Date;
  /** The attempts of this job, or of its latest run, including a running one. */
  attempts: number;
  /**
   * Why the latest failed attempt of this job, or of its latest run, has failed. For an exception,
   * the first line has its type and message, and the stack follows.
   */
  failure?: string;
}

interface TopicHistory {
  known: boolean;
  fate: JobState;
  summary: string;
  next_due_ms?: number;
  attempts?: number;
  last_failure?: string;
}

export interface History {
  topics: TopicHistory[];
  incomplete: boolean;
  summary: string;
}

export function statusOf({ topics: [topic], incomplete, summary }: History): JobStatus | undefined {
  if (!topic || topic.known === false)
    return incomplete ? { state: 'unknown', summary, attempts: 0 } : undefined;
  return {
    state: topic.fate,
    summary: topic.summary,
    due: topic.next_due_ms === undefined ? undefined : new Date(topic.next_due_ms),
    attempts: topic.attempts ?? 0,
    failure: topic.last_failure,
  };
}
