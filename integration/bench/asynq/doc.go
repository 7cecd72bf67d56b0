// Command asynq generates the benchmark's job loads with asynq, a job queue on Redis. It is a
// separate module so that no other code depends on asynq. integration/bench builds it and runs it
// in child processes, and its jobs_peers.go describes the commands, the flags and the output.
//
//	asynq enqueue|work|delay HOST:PORT [flags]
package main
