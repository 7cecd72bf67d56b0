// Package group keeps the replicas of some partitions on several members equal, and says which
// member leads them. It is Raft (go.etcd.io/raft) over marks: "the logs of these partitions now end
// here". Raft orders the marks and nothing else; the bytes travel beside them, and lie in the
// partitions' logs, written once.
//
// A Group is one member's part. It has no socket, no goroutine and no timer. Anybody may give it
// input (Receive, Tick, Grown, Want); its owner calls Advance whenever it is Woken. It does not
// know what a record means: it sees a partition as a Replica, and its node as a Host.
//
// Begin with Advance, then propose (lead.go) and takeMarks (follow.go). DESIGN.md has the owners,
// the order of writes, and what each crash and each change of leader leaves; FORMAT.md the bytes.
package group
