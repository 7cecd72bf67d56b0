// Package invariant provides assertions.
//
// A violated invariant is a bug in the server. Faults of the disk or of a client are returned as
// errors instead. After a violation the state in memory cannot be trusted, so the process exits,
// and recovery starts from the durable state.
//
// [Check] is for cheap conditions, and is always enabled. Expensive checks, such as a list
// traversal or a second checksum, are guarded by the constant [Enabled], so that a normal build
// omits them. This is the only package that calls panic.
package invariant
