package pending

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file counts what retention will delete when a restore is finished.

// Expired counts the offsets of a topic that are past its retention.
type Expired struct {
	Topic   string `json:"Topic"`
	Expired int64  `json:"Expired"`
	All     int64  `json:"All"` // including those that retention keeps
	// RetentionMs and RetentionBytes are the effective configs at a leader that has expired records.
	RetentionMs    int64 `json:"RetentionMs"`
	RetentionBytes int64 `json:"RetentionBytes"`
}

var expiredOp = fanOut[string, []Expired]{"expired after restore", expiredOn}

// CountExpired returns what retention will delete when it is no longer held after a restore, sorted
// by topic. An empty topic means all topics. It fails if a partition is unavailable.
func (c *Operations) CountExpired(ctx context.Context, topic string) ([]Expired, error) {
	parts, _, err := expiredOp.gather(ctx, c, scope{Topic: topic, Partition: -1}, topic)
	return sumExpired(slices.Concat(parts...)), err
}

// expiredOn counts in the partitions that n leads.
func expiredOn(ctx context.Context, n *leaderView, topic string) (topics []Expired, _ error) {
	chosen, err := topicsIn(n.Image(), topic, -1)
	if err != nil {
		return nil, err
	}
	for _, t := range chosen {
		sum := Expired{Topic: t.Name}
		for i := range int32(len(t.Partitions)) {
			part, err := n.Partition(t.ID, i)
			if errors.Is(err, partition.ErrNotLeader) { // Another broker responds for it.
				continue
			}
			if err = cmp.Or(err, ctx.Err()); err != nil {
				return nil, err
			}
			expired, all := part.Expired()
			sum.Expired, sum.All = sum.Expired+expired, sum.All+all
			sum.RetentionMs, sum.RetentionBytes = part.Config().RetentionMs, part.Config().RetentionBytes
		}
		if sum.All > 0 {
			topics = append(topics, sum)
		}
	}
	return topics, nil
}

func sumExpired(parts []Expired) []Expired {
	sums := map[string]Expired{}
	for _, p := range parts {
		sum := sums[p.Topic]
		if p.Expired > 0 {
			sum.RetentionMs, sum.RetentionBytes = p.RetentionMs, p.RetentionBytes
		}
		sum.Topic, sum.Expired, sum.All = p.Topic, sum.Expired+p.Expired, sum.All+p.All
		sums[p.Topic] = sum
	}
	maps.DeleteFunc(sums, func(_ string, e Expired) bool { return e.Expired == 0 })
	return slices.SortedFunc(maps.Values(sums), func(a, b Expired) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
}
