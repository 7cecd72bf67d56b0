// Package worker is the share group member behind chronos share work and chronos share push. It
// acquires records, passes each one to a Handler, and acknowledges the result. The handlers are in
// the packages shell and push.
//
// A worker has a fixed number of slots, and acquires a record only for a free slot. A prefetched
// record would count against the group's concurrency limit and block its key without being
// processed. kgo's share consumer decides for itself when to fetch, so this package implements the
// protocol with raw kgo requests.
//
// # Goroutines
//
// The main loop in run.go owns all jobs and sessions, and never waits for a broker or a handler.
// Other goroutines do the waiting, and post their results to the loop as functions:
//   - One goroutine for each slot runs the handler.
//   - One goroutine sends the heartbeats (member.go).
//   - At most two requests for metadata are in flight (route.go).
//   - Each session has at most one request in flight (session.go). The results that arrive in the
//     meantime go into the next request, so batches grow with the load and need no timer.
//
// # Rules
//
//  1. The running jobs and the records that fetches ask for never exceed the slots. A finished job
//     keeps its slot until the broker has responded to its acknowledgement. Only the fetch that
//     carries the acknowledgement may use the slot earlier. slots.go divides the slots among the
//     brokers.
//  2. A handler runs only while its record is locked. lock.go renews the locks, and cancels the
//     handler's context when a lock is lost.
//  3. An acknowledgement applies only to the delivery that it is about. It is not sent once its
//     lock has ended with its session, or once the worker has received the same record again.
//  4. A request is cancelled only when no lock depends on it, because that ends the session.
//  5. A job follows its partition to a new leader if the brokers honour the worker's lease. It
//     outlives a broken connection only while no session holds its lock. See move.go.
//  6. Failures use no attempts during a short outage, and few during a long one. Failing jobs do
//     not keep the worker from trying others, and reach the dead letters in the end. See brake.go.
package worker
