package coordinators

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file has the coordinators' part in the restore of one topic.

// ReadOffsetsBatch passes the entries in a batch of the offsets topic to r.
func ReadOffsetsBatch(b batch.Batch, r *groups.PositionReader) error { return eachEntry(b, r.Add) }

// ReadTransactionsBatch passes the records in a batch of the transaction state topic to r.
func ReadTransactionsBatch(b batch.Batch, r *txn.CommitReader) error {
	return replayBatch(b, r.Add)
}

// positionRequest asks a group's coordinator to store its position in an incoming topic.
type positionRequest struct {
	// Version is that of metadata in which the topic is incoming.
	Version  metadata.Version `json:"Version"`
	Topic    metadata.TopicID `json:"Topic"`
	Position *groups.Position `json:"Position"`
}

var positionMethod = cluster.Method[positionRequest, struct{}]{
	Name: "restore position",
	Errors: []cluster.WireError{
		{Name: "restore gone", Err: intake.ErrGone},
		{Name: "restore invalid", Err: intake.ErrInvalid},
		{Name: "group has another type", Err: groups.ErrTypeChanged},
	},
	CheckRequest: func(q *positionRequest) error { return checkPosition(q.Position) },
}

func checkPosition(p *groups.Position) error {
	if p == nil || len(p.Shares) > 0 && !p.IsShare {
		return fmt.Errorf("%w: the position is malformed", intake.ErrInvalid)
	}
	for i := range p.Shares {
		if err := p.Shares[i].Check(); err != nil {
			return fmt.Errorf("%w: %w", intake.ErrInvalid, err)
		}
	}
	return nil
}

// RestorePosition durably stores a group's position in an incoming topic. The error is
// groups.ErrTypeChanged, or one of package intake.
func (c *Coordinators) RestorePosition(
	ctx context.Context, topic metadata.TopicID, p *groups.Position,
) error {
	if err := checkPosition(p); err != nil {
		return err
	}
	q := &positionRequest{c.replicas.Image().Version(), topic, p}
	var err error
	var node int32
	if c.broker == nil {
		_, err = c.restoreLocally(ctx, q)
	} else if node, err = c.Find(string(p.Group), false); err == nil {
		_, err = positionMethod.At(ctx, c.replicas.Peers(), node, q)
	}
	if err == nil || errors.Is(err, groups.ErrTypeChanged) {
		return err
	}
	return intake.AsUnavailable(err)
}

func (c *Coordinators) restoreLocally(ctx context.Context, q *positionRequest) (struct{}, error) {
	if err := c.replicas.Peers().AwaitApplied(ctx, q.Version); err != nil {
		return struct{}{}, err
	}
	done := make(chan error, 1)
	c.Groups.RestorePosition(groups.TopicID(q.Topic), q.Position, func(err error) { done <- err })
	select {
	case err := <-done:
		return struct{}{}, asRestoreError(err)
	case <-ctx.Done():
		return struct{}{}, ctx.Err()
	}
}

// asRestoreError marks the errors that a retry cannot fix.
func asRestoreError(err error) error {
	if errors.Is(err, groups.ErrNotRestoring) {
		return fmt.Errorf("%w: another command has completed or aborted the restore", intake.ErrGone)
	}
	for _, lasting := range []error{
		groups.ErrLimit, groups.ErrGroupMaxSizeReached, groups.ErrCommitTooLarge,
		groups.ErrOffsetMetadataTooLarge, groups.ErrInvalidGroupID,
	} {
		if errors.Is(err, lasting) {
			return fmt.Errorf("%w: %w", intake.ErrInvalid, err)
		}
	}
	return err
}
