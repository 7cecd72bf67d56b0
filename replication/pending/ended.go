package pending

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// EndedRecord is the memory of a recurring record that has had its last run.
type EndedRecord struct {
	Partition int32         `json:"Partition"`
	Memory    staging.Ended `json:"Memory"`
}

type endedQuery struct {
	Topic string `json:"Topic"`
	ID    []byte `json:"ID"`
}

var endedOp = fanOut[endedQuery, []EndedRecord]{
	"find ended", func(ctx context.Context, n *leaderView, q endedQuery) (all []EndedRecord, _ error) {
		f := Filter{ID: string(q.ID)}
		ctx, cancel := f.withTimeout(ctx)
		defer cancel()
		parts, err := partitionsIn(n, q.Topic, -1)
		for _, part := range parts {
			if _, err := f.updateIndex(ctx, part); err != nil {
				return nil, err
			}
			if memory, err := part.Schedule().Ended(f.ID); err != nil {
				return nil, part.ScheduleError(err)
			} else if memory != nil {
				all = append(all, EndedRecord{part.Index(), *memory})
			}
		}
		return all, err
	},
}

// FindEnded returns the ended record with a schedule ID, or nil.
func (c *Operations) FindEnded(ctx context.Context, topic, id string) (*EndedRecord, error) {
	if topic == "" { // A scope would treat this as all topics.
		return nil, fmt.Errorf("%w: no topic was given", metadata.ErrUnknownTopic)
	}
	s := scope{Topic: topic, Partition: -1}
	responses, gaps, err := endedOp.gather(ctx, c, s, endedQuery{topic, []byte(id)})
	if err == nil && len(gaps.Offline) > 0 {
		err = fmt.Errorf("%w: partition %s is offline", ErrUnavailable, gaps.Offline[0])
	}
	for _, found := range responses {
		if err == nil && len(found) > 0 {
			return &found[0], nil
		}
	}
	return nil, err
}
