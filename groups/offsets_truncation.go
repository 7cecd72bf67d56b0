package groups

import (
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Truncations knows where partitions have lost their newest records, and use those offsets again.
// The stored commits stay as they are, and every reader of one asks ResumeOffset.
type Truncations interface {
	// CommitTime returns the time to store with an offset that is committed now.
	CommitTime(now clock.UnixMs) clock.UnixMs
	// ResumeOffset returns the committed offset, or the lower end to which the partition was
	// truncated after the commit.
	ResumeOffset(topic string, index int32, committed batch.Offset, at clock.UnixMs) batch.Offset
}

type noTruncations struct{}

// CommitTime implements Truncations.
func (noTruncations) CommitTime(now clock.UnixMs) clock.UnixMs { return now }

// ResumeOffset implements Truncations.
func (noTruncations) ResumeOffset(_ string, _ int32, o batch.Offset, _ clock.UnixMs) batch.Offset {
	return o
}

// fetched returns a commit as a consumer gets it.
func (g *group) fetched(k topicPartition, c *committed) FetchedOffset {
	f := FetchedOffset{
		Partition: k.partition, Offset: c.offset, LeaderEpoch: c.leaderEpoch, Metadata: c.metadata,
	}
	if g.shares != nil && len(f.Metadata) > math.MaxInt16 {
		f.Metadata = "" // Not every version of the response can encode it, and no client needs it.
	}
	resume := g.env.o.Truncations().ResumeOffset(k.topic, k.partition, batch.Offset(c.offset), c.at)
	if int64(resume) < c.offset {
		f.Offset, f.LeaderEpoch = int64(resume), -1 // The epoch is that of a lost record.
	}
	return f
}
