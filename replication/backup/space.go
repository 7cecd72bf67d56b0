package backup

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// checkSpace fails with objectstore.ErrFull if a cut certainly does not fit. It changes nothing.
// There is no such certainty if the chunks are compressed.
func (c *creation) checkSpace(ctx context.Context, taken *cut.Cut) error {
	limited, ok := c.s.(objectstore.Limited)
	if !ok || c.o.Compress {
		return nil
	}
	free, ok := limited.FreeBytes()
	if !ok || leastNewBytes(taken, c.previous(), nil) <= free {
		return nil
	}
	listed, err := listChunks(ctx, c.s)
	if err != nil {
		return err
	}
	if needed := leastNewBytes(taken, c.previous(), listed.stored); needed > free {
		const mib = 1 << 20
		return fmt.Errorf("%w: the backup needs at least %d MiB in %s, and %d MiB are free",
			objectstore.ErrFull, (needed+mib-1)/mib, c.s, free/mib)
	}
	return nil
}

// leastNewBytes returns a lower bound for the bytes that a backup of the cut adds to the stored
// chunks. previous may be nil.
func leastNewBytes(taken *cut.Cut, previous *Manifest, stored inventory) (needed int64) {
	var earlier map[partitionKey]Partition
	if previous != nil {
		earlier = byKey(previous.Partitions)
	}
	counted := map[cut.Log]bool{}   // Equal logs share their chunks.
	isReusable := map[string]bool{} // by checksum, for the chunks of the previous backup
	for _, p := range taken.Partitions {
		for kind, now := range p.Logs {
			old := earlier[partitionKey{p.TopicID, p.Index}].Logs[kind]
			if now.Remote.End > 0 {
				now.Bytes = now.LocalBytes // The size of the rest is only an upper bound.
			}
			// A continued copy omits the batches that an earlier leader has deleted or compacted.
			isExact := old.Start <= now.Start && old.GapsBelow <= now.GapsBelow
			if isExact && !counted[now] {
				needed, counted[now] = needed+now.Bytes, true
			}
			for _, c := range old.Chunks {
				isReusable[c.SHA256] = isReusable[c.SHA256] || isExact && c.End > now.Start
			}
		}
	}
	for sum, bytes := range stored {
		if reusable, isKnown := isReusable[sum]; reusable || !isKnown {
			needed -= bytes
		}
	}
	return needed
}
