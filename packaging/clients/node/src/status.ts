// Reads a job's status from the server's history.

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
  /** The next due time, if the job is pending. */
  due?: Date;
  /** Why the latest failed attempt of this job, or of its latest run, has failed. */
  failure?: string;
}

interface TopicHistory {
  fate: JobState;
  summary: string;
  truncated?: boolean;
  pending: { due_ms: number }[];
  events: { type: string; recurring?: boolean }[];
  queues: { jobs: JobHistory[] }[];
}

interface JobHistory {
  state: string;
  failures: { reason?: string; description?: string }[];
}

export interface History {
  topics: TopicHistory[];
  incomplete: boolean;
  summary: string;
}

export function statusOf({ topics: [topic], incomplete, summary }: History): JobStatus | undefined {
  if (!topic || hasOnlyMisses(topic)) return incomplete ? { state: 'unknown', summary } : undefined;
  const dueMs = Math.min(...topic.pending.map((run) => run.due_ms));
  const last = currentJob(topic)?.failures.at(-1);
  return {
    state: topic.fate,
    summary: topic.summary,
    due: topic.pending.length > 0 ? new Date(dueMs) : undefined,
    failure: last?.reason ?? last?.description,
  };
}

/** A cancellation leaves an event even if no job has ever had its ID. */
function hasOnlyMisses({ fate, truncated, events }: TopicHistory): boolean {
  return fate === 'unknown' && !truncated && events.every(({ type }) => type === 'cancel_missed');
}

/** Returns the job that the state describes. The history also has earlier jobs with the ID. */
function currentJob({ fate, events, queues }: TopicHistory): JobHistory | undefined {
  const jobs = queues.flatMap((queue) => queue.jobs);
  const latest = events.findLast(({ type }) => type === 'accepted' || type === 'delivered');
  const isUndelivered = latest?.type === 'accepted' && !latest.recurring;
  return jobs.findLast(({ state }) => state === fate) ?? (isUndelivered ? undefined : jobs.at(-1));
}
