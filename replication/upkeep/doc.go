// Package upkeep has the background jobs that a node runs on its partitions. A job sees only what
// its options give it. The Manager starts and stops the jobs. Their single steps are exported for
// manual mode and for tests, and must not be called on a job that has been started.
package upkeep
