// Package idoracle judges what the clients of a topic and its queues have seen. Its properties come
// from the manual's guarantees, and it shares no code with the server. Package integration/ids
// records the histories.
//
// Some properties concern single records and attempts:
//
//	once.go        A run is appended once, and only if a client has sent it.
//	timing.go      A job starts neither before its due time nor after its deadline.
//	completion.go  A job does not run again after its confirmed completion.
//	identity.go    A job keeps its ID and its queue through a redrive.
//	content.go     A job, its dead letter and its redriven copy have the whole record.
//	exclusion.go   Unique jobs, and the runs under an overlap policy, take place one at a time.
//	ordering.go    The jobs of a key run in the order in which they were sent.
//
// The others depend on the order of the operations on an ID. Check searches for one order that
// explains all partitions and groups. Only responses, the sequences of a producer in a partition,
// and commits restrict that order.
//
//	withdrawal.go   A cancellation or replacement applies to everything before it.
//	loss.go         Everything else runs, in each group.
//	series.go       Declaring a recurring record again adds, drops and moves no run.
//	message_ids.go  Of the operations with one message ID, only the first has an effect.
//	atomicity.go    An unanswered operation has applied everywhere or nowhere.
//
// reach.go says which jobs an operation ends, given running attempts, resets and later queues.
// running.go says what clients know of the locks.
//
// Each property has a wrong history in TestWrongHistories, beside a right one that differs little.
package idoracle
