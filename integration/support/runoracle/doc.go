// Package runoracle judges what the clients and the workers of a workflow queue have seen. It
// shares no code with the server, and reads no clock. All parties must have had the same clock.
//
// The workflows must follow these conventions. The data of each request is unique. The outcome of a
// wait is the data of its signal, or null after a timeout, and all signals have one name. A
// workflow has at most one map, and a child ends with its own data as its result. The faults must
// not use up the attempts of a job.
//
// After a restore, Judge ignores what the restore may have undone. Judge the history before it too.
package runoracle
