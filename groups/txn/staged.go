package txn

import "slices"

// Scheduled records, cancellations and message IDs are staged in their partition, and take effect
// when the commit marker arrives there. A commit must therefore not succeed before those markers
// are durable: a later operation on the same record ID could overtake it.
//
// A partition reports to the coordinator before it stages the first batch of a transaction. The
// report is kept in memory only, so it costs no sync. A coordinator that loads an unfinished
// transaction assumes that every partition in it has reported.

// recordStaged records that the request's partitions stage batches, if r.Stages is set.
func (t *transaction) recordStaged(fx *effects, r *PartitionsRequest) {
	if r.Stages && !t.staged.hasAll(r.Partitions) {
		t.staged = t.staged.with(r.Partitions)
		fx.Touch(t)
	}
}

// assumeStaged treats all partitions of a loaded transaction as staged, because the previous
// coordinator's reports are lost. It excludes the offsets topic, which never stages batches.
func (t *transaction) assumeStaged() {
	if t.state != Ongoing && t.state != PrepareCommit {
		return
	}
	offsets := t.c.o.GroupPartition("").Topic
	t.staged = slices.DeleteFunc(slices.Clone(t.partitions),
		func(tp TopicPartition) bool { return tp.Topic == offsets })
}

// awaitsMarkers reports whether the transaction is committed but has not taken full effect yet.
func (t *transaction) awaitsMarkers() bool {
	return t.state == PrepareCommit && len(t.staged) > 0
}

// awaitStagedMarkers waits for the markers of the partitions that may have staged batches, and lets
// the commit succeed if all of them are durable. It returns the markers that must be repeated.
func (t *transaction) awaitStagedMarkers(
	writes []markerWrite,
) (left []TopicPartition, reason error) {
	if len(writes) == 0 {
		return nil, nil
	}
	left, rejected, reason := t.awaitMarkers(writes)
	if rejected {
		// A partition also refuses the marker of a coordinator that has been replaced. The marker of
		// its successor may not be durable yet, so only the current coordinator may trust a refusal.
		if err := t.c.run.Confirmed(t.id, func() {}); err != nil {
			left, reason = nil, err
			for _, w := range writes {
				left = append(left, w.to)
			}
		}
	}
	if len(left) == 0 {
		// If this fails, the shard is closed and has already refused the waiting requests.
		_ = t.shard.Update(func(fx *effects) error {
			t.staged = nil
			t.advance(fx)
			return nil
		})
	}
	return left, reason
}
