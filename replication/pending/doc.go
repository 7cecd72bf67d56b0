// Package pending lets an operator inspect and manage pending records, which are scheduled records
// that have not been delivered yet.
//
// It lists them in pages, counts them, and cancels or reschedules single records. It keeps no
// state: every result comes from the schedules of the node's partitions, with a bound on the data
// that one call reads. Operations runs each operation on the partitions' leaders and merges their
// responses. A single node is the only leader. The functions that take a Node are a leader's part.
package pending
