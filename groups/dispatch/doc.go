// Package dispatch hands out the records of the partitions that this node leads to the members of
// share groups, and takes their acknowledgements.
//
// It is the rim around package ledger: sessions, timers, reads of the log, the exchange with each
// group's coordinator, dead letters. A request is a [Call]: [Dispatcher.Begin], for a fetch
// [Call.Poll] and [Call.Take], and [Call.Finish]. DESIGN.md has the owners, the order of steps, and
// what a crash after each leaves.
package dispatch
