package pending

import (
	"cmp"
	"context"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch/offsetset"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Matches is one page of a count of the records that match a filter.
type Matches struct {
	Matched int64
	Next    string // the cursor of the following page, or empty at the end
	Gaps
}

// wireMatches is one node's page of a count.
type wireMatches struct {
	Partitions []partitionMatches `json:"Partitions"`
	Next       string             `json:"Next"`
	IsLagging  bool               `json:"Lagging,omitempty"`
	// Topic is set if the leader has obeyed Filter.Reach.
	Topic metadata.TopicID `json:"Topic,omitzero"`
}

type partitionMatches struct {
	Topic     string `json:"Topic"`
	Partition int32  `json:"Partition"`
	Outlook
	// A preview also has the fields of Counted.
	End      entry.Position `json:"End,omitzero"`
	Restless offsetset.Set  `json:"Restless,omitzero"`
	Runs     offsetset.Set  `json:"Runs,omitzero"`
}

func matchByPartition(ctx context.Context, n Node, f Filter) (wireMatches, error) {
	f.ByDue, f.Limit = false, LimitMax
	l := newLister(ctx, &f)
	l.isCounting = true
	next, err := l.run(n)
	return wireMatches{l.counts, next, l.isLagging, l.binding.topic}, err
}

// matchesAll reports whether all of a partition's records are known to match the filter and to be
// at or after a key. The filter has no ID.
func (l *lister) matchesAll(part *partition.Partition, from entry.Key) bool {
	if l.f.Key != nil || l.f.Recurring {
		return false
	}
	summary := part.Schedule().Summary()
	first := entry.FirstKeyAt(summary.Next(dues.Earliest, false))
	return !first.Less(from) && (l.f.DueTo == 0 || summary.Next(l.f.DueTo, false) == entry.Never)
}

// count adds n matches in a partition.
func (l *lister) count(part *partition.Partition, n int64) {
	last := len(l.counts) - 1
	if last >= 0 && l.counts[last].Partition == part.Index() && l.counts[last].Topic == part.Topic() {
		l.counts[last].Matched += n
	} else if n > 0 {
		l.counts = append(l.counts,
			partitionMatches{Topic: part.Topic(), Partition: part.Index(), Matched: n})
	}
}

// mergeMatches joins the leaders' pages until the earliest of their cursors. The next page counts
// the partitions after that cursor again.
func mergeMatches(pages []wireMatches) (parts []partitionMatches, next string, _ error) {
	var end cursor
	for _, page := range pages {
		c, err := parseCursor(page.Next)
		if err != nil {
			return nil, "", err
		}
		if page.Next != "" && (next == "" || compareCursors(c, end) < 0) {
			end, next = c, page.Next
		}
	}
	for _, page := range pages {
		for _, p := range page.Partitions {
			order := cmp.Or(strings.Compare(p.Topic, end.topic), cmp.Compare(p.Partition, end.partition))
			if next == "" || order <= 0 {
				parts = append(parts, p)
			}
		}
	}
	return parts, next, nil
}
