package queues

import (
	"context"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file links a dead job to its redriven copy, so that the job's history can follow it.

// originals describes the records of a redriven batch that have a schedule ID.
type originals struct {
	Group []byte `json:"Group"`
	// Offsets has the offset of each original record, by the message ID of its copy.
	Offsets map[string]batch.Offset `json:"Offsets"`
}

// AppendRedriven appends a group's redriven records at the partition's leader. offsets has the
// offset of each original record with a history, by the message ID of its copy.
func (n *Node) AppendRedriven(
	ctx context.Context, group string, to share.Partition, b batch.Batch,
	offsets map[string]batch.Offset,
) error {
	q := &appendRequest{To: to, Batch: b}
	if len(offsets) > 0 {
		q.Originals = &originals{[]byte(group), offsets}
	}
	_, err := appendCall.AtLeader(ctx, n, to, q)
	return err
}

// recordRedrives records that the batch of q was appended at an offset. It reads the batch back,
// because the partition leaves out the duplicates. Their offsets are unknown.
func (n *Node) recordRedrives(
	ctx context.Context, p *partition.Partition, q *appendRequest, at batch.Offset,
) {
	copies := map[string]batch.Offset{}
	// After a failed read, the history says that the jobs were redriven, but cannot follow them.
	batches, _ := n.ReadBatches(ctx, p, at, 1)
	for b := range dispatch.Batches(batches) {
		_ = dispatch.EachRecord(b, func(offset batch.Offset, r batch.Record) {
			_ = r.EachHeader(func(name, value []byte) bool {
				if string(name) == batch.HeaderMessageID {
					copies[string(value)] = offset
				}
				return true
			})
		})
	}
	var events []ledger.Event
	for id, offset := range q.Originals.Offsets {
		if offset >= 0 && offset < p.HighWatermark() { // A dead letter may be forged.
			events = append(events, ledger.Event{
				First: offset, Last: offset, At: n.now(), Copy: copies[id], Kind: ledger.EventRedriven,
			})
		}
	}
	n.Dispatcher.RecordRedrives(string(q.Originals.Group), q.To, events)
}
