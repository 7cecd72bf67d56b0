// Package run has the state and all rules of durable workflows.
//
// A workflow is a function, and a run is one execution of it. The run's home partition stores its
// [Head] and its values as facts in the staging log. [Decide] turns requests into one change of
// those facts, and of the wake-ups whose deliveries are the workers' jobs. It is a pure function.
//
//	state.go, encoding.go          a run, and its facts
//	request.go, check.go           requests, their results and their limits
//	record.go                      requests in Kafka records
//	draft.go                       the runs that one decision changes
//	decide.go, decide_commit.go    the rules
//	decide_restart.go              restarts, and the keys of consumed signals
//	load.go, read.go               lookups and lists
//
// DESIGN.md has the invariants and the crash cases.
package run
