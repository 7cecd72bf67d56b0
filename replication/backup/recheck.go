package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// DefaultCheckWithin is the default of CreateOptions.CheckWithin.
const DefaultCheckWithin = 7 * 24 * time.Hour

// requestShare is the inverse of the share of a full chunk that a request costs at least.
const requestShare = 256

// nextToCheck returns the chunks whose checksums follow the checksum after, in a circle. They are a
// share of all chunks by size, and at least the size of one full chunk.
func nextToCheck(chunks []Chunk, after string, share float64, chunkBytes int64) []Chunk {
	slices.SortFunc(chunks, func(a, b Chunk) int { return strings.Compare(a.SHA256, b.SHA256) })
	chunks = slices.CompactFunc(chunks, func(a, b Chunk) bool { return a.SHA256 == b.SHA256 })
	if i := slices.IndexFunc(chunks, func(c Chunk) bool { return c.SHA256 > after }); i > 0 {
		chunks = slices.Concat(chunks[i:], chunks[:i])
	}
	cost := func(c Chunk) float64 { return float64(max(c.objectBytes(), chunkBytes/requestShare)) }
	var total float64
	for _, c := range chunks {
		total += cost(c)
	}
	budget, count := max(share*total, float64(chunkBytes)), 0
	for ; count < len(chunks) && budget > 0; count++ {
		budget -= cost(chunks[count])
	}
	return chunks[:count]
}

// reusable returns the chunks of the earlier backups that a backup of the cut may reuse.
func (c *creation) reusable(taken *cut.Cut) (chunks []Chunk) {
	earlier := c.reusableCopies()
	for _, p := range taken.Partitions {
		for kind, l := range earlier[partitionKey{p.TopicID, p.Index}].Logs {
			for _, one := range l.Chunks {
				if !p.IsMissing && one.End > p.Logs[kind].Start && c.ledger.has(one) {
					chunks = append(chunks, one)
				}
			}
		}
	}
	return chunks
}

// recheck reads the next share of the reusable chunks, and has the bad ones copied again. The share
// grows with the time since the previous backup, so frequent backups do not read more in all.
func (c *creation) recheck(ctx context.Context, taken *cut.Cut) error {
	previous := c.previous()
	if previous == nil {
		return nil
	}
	share := float64(taken.TakenAt.Sub(previous.TakenAt)) / float64(c.o.CheckWithin)
	chunks := nextToCheck(c.reusable(taken), previous.checkedThrough, share, int64(c.o.ChunkBytes))
	problems, err := c.checkObjects(ctx, chunks)
	if err != nil {
		return fmt.Errorf("check the reused chunks: %w", err)
	}
	c.checkedThrough = previous.checkedThrough
	for i, one := range chunks {
		c.checkedThrough = one.SHA256
		c.result.CheckedBytes += one.objectBytes()
		if problems[i] == nil {
			continue
		}
		c.ledger.distrust(one)
		c.warn(fmt.Errorf("%w; this backup copies its records again, and \"chronos backup verify "+
			"--all\" shows whether earlier backups are damaged", &ChunkError{Chunk: one, Err: problems[i]}))
		if errors.Is(problems[i], ErrDamaged) {
			c.warn(recordDamage(ctx, c.s, one))
		}
	}
	return nil
}

// checkObjects returns the problem of each chunk. It fails if the store itself has failed.
func (c *creation) checkObjects(ctx context.Context, chunks []Chunk) ([]error, error) {
	problems := make([]error, len(chunks))
	var unreadable atomic.Int64
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(c.o.Workers)
	for i := 0; i < len(chunks) && reading.Err() == nil; i++ {
		check := func() error {
			problems[i] = checkObject(reading, c.s, chunks[i])
			if isUnreadable(problems[i]) && unreadable.Add(1) > unreadableMax {
				return problems[i]
			}
			return nil
		}
		c.pacer.poll(ctx)
		if !c.pacer.isInline {
			group.Go(check) // The goroutine ends after one chunk, and Wait below waits for it.
		} else if err := check(); err != nil {
			return nil, errors.Join(err, group.Wait())
		}
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return problems, ctx.Err()
}

// isUnreadable reports whether the store has failed to deliver a chunk, which may well be intact.
func isUnreadable(err error) bool {
	return err != nil && !errors.Is(err, ErrMissing) && !errors.Is(err, ErrDamaged)
}

// checkObject compares a chunk's object with its size and checksum. It needs no key.
func checkObject(ctx context.Context, s objectstore.Store, c Chunk) error {
	sum, err := readObject(ctx, s, c.Key(), func(r io.Reader) (string, error) {
		hash := sha256.New()
		size, err := io.Copy(hash, r)
		if err == nil && size != c.objectBytes() {
			err = wrongSize(size, c.objectBytes())
		}
		return hex.EncodeToString(hash.Sum(nil)), err
	})
	switch {
	case errors.Is(err, objectstore.ErrNotFound):
		return ErrMissing
	case err == nil && sum != c.SHA256:
		return errWrongChecksum
	}
	return err
}

// recordDamage keeps all later backups from reusing a chunk.
func recordDamage(ctx context.Context, s objectstore.Store, c Chunk) error {
	if err := s.Put(ctx, damageKey(c.SHA256), nil); err != nil {
		return fmt.Errorf("record the damage: %w", err)
	}
	return nil
}

// forgetDamage must follow the write, or the successful check, of a chunk that was damaged.
func forgetDamage(ctx context.Context, s objectstore.Store, c Chunk) error {
	if err := s.Delete(ctx, damageKey(c.SHA256)); err != nil {
		return fmt.Errorf("delete the record of earlier damage: %w", err)
	}
	return nil
}
