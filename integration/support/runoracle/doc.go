// Package runoracle judges what the clients and the workers of a workflow queue have seen. It
// shares no code with the server or the libraries, and reads no clock. All parties must have had
// the same clock.
//
// A Workflow describes a function as a list of calls. The workers must follow that list, store the
// JSON that timer/run/FORMAT.md describes, and keep these conventions. The data of each request is
// unique, unless it repeats another, and all signals have one name. A workflow has at most one map,
// and then no restart. A run restarts with a list of its start's data and of the data of all
// signals that it has consumed. The faults must not use up the attempts of a job.
//
// A worker that has lost its lock may begin a step at any later time. A step is therefore judged by
// what its own job and that job's commits have told the worker, and not by the time.
//
// After a restore, Judge ignores what the restore may have undone. Judge the history before it too.
package runoracle
