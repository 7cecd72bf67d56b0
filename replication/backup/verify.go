package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// unreadableMax is the number of chunks that the store may fail to deliver before Verify concludes
// that the store itself has failed.
const unreadableMax = 8

// VerifyOptions configure Verify. The zero value verifies the newest backup.
type VerifyOptions struct {
	// BackupID selects one backup, and All selects every backup.
	BackupID string
	All      bool
	// RecordDamage notes corrupt chunks in the store, so that no later backup reuses them.
	RecordDamage bool
	// Workers is the number of chunks that are read at once, 4 by default.
	Workers int
	// OnProgress, if not nil, is called after each chunk. The calls do not overlap.
	OnProgress func(Progress)
}

// Report is the result of Verify.
type Report struct {
	// Backups has the selected backups, oldest first. Damage is set if the manifest is damaged.
	Backups []Summary
	// Chunks and Bytes count each chunk once, even if several backups need it.
	Chunks int
	Bytes  int64
	// BadChunks has each chunk that is missing, damaged or unreadable, with what it affects.
	BadChunks []*ChunkError
	// IsUndecrypted is set if only the checksums of an encrypted backup were checked, because the key
	// file has no secret key.
	IsUndecrypted bool
	// Unrecorded is the reason why the records of damage could not be updated, or nil.
	Unrecorded error
}

// Err returns all problems of the report, or nil if every selected backup is intact.
func (r *Report) Err() error {
	var problems []error
	for _, b := range r.Backups {
		problems = append(problems, b.Damage)
	}
	for _, c := range r.BadChunks {
		problems = append(problems, c)
	}
	return errors.Join(problems...)
}

// Verify reads backups completely, and checks the checksums of their chunks and the CRCs and
// offsets of their batches. Damage is part of the report, not an error. An encrypted backup needs
// its keys, and with only the public ones Verify checks only the checksums.
func Verify(ctx context.Context, s objectstore.Store, o VerifyOptions) (*Report, error) {
	ids, err := selectBackups(ctx, s, o)
	if err != nil {
		return nil, err
	}
	r := &Report{}
	var chunks []Chunk
	gapsBelow := map[Chunk]batch.Offset{} // the lowest of all logs that have the chunk
	for _, id := range ids {
		m, err := loadManifest(ctx, s, id)
		if err == nil {
			err = r.checkKeys(m, keysOf(s))
		}
		switch {
		case errors.Is(err, ErrDamaged):
			r.Backups = append(r.Backups, damagedSummary(id, err))
			continue
		case errors.Is(err, ErrNoBackup) && o.All:
			continue
		case err != nil:
			return nil, err
		}
		r.Backups = append(r.Backups, m.Summary)
		chunks = collectChunks(chunks, gapsBelow, m)
	}
	r.Chunks, r.Bytes = len(chunks), sizeOf(chunks)
	r.BadChunks, err = verifyChunks(ctx, s, chunks, gapsBelow, o)
	if err != nil {
		return nil, err
	}
	if len(r.BadChunks) > 0 {
		if err := r.attribute(ctx, s, o.All); err != nil {
			return nil, err
		}
	}
	if o.RecordDamage {
		r.Unrecorded = r.record(ctx, s, chunks)
	}
	return r, nil
}

func (r *Report) checkKeys(m *Manifest, k *Keys) error {
	if m.KeyID != "" && !k.hasSecret() && m.KeyID == k.id() {
		r.IsUndecrypted = true
		return nil
	}
	return m.unseal(k)
}

// record makes the records of damage agree with what Verify has found for the chunks. An unreadable
// chunk counts as damaged, because a restore would fail at it too.
func (r *Report) record(ctx context.Context, s objectstore.Store, chunks []Chunk) error {
	listed, err := listChunks(ctx, s)
	if err != nil {
		return err
	}
	isBad := map[string]bool{}
	for _, e := range r.BadChunks {
		isBad[e.Chunk.SHA256] = true
	}
	for _, c := range chunks {
		switch _, exists := listed.stored[c.SHA256]; {
		case !exists || isBad[c.SHA256] == listed.damaged[c.SHA256]:
		case isBad[c.SHA256]:
			err = recordDamage(ctx, s, c)
		case !r.IsUndecrypted:
			err = forgetDamage(ctx, s, c)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func selectBackups(ctx context.Context, s objectstore.Store, o VerifyOptions) ([]string, error) {
	if !o.All {
		id, _, err := resolveID(ctx, s, o.BackupID)
		return []string{id}, err
	}
	if o.BackupID != "" {
		return nil, errors.New("select either one backup or all backups")
	}
	entries, err := openBackups(ctx, s)
	ids := make([]string, len(entries))
	for i, e := range entries {
		ids[i] = e.id
	}
	return ids, err
}

// collectChunks appends the chunks of m that gapsBelow does not have yet, and updates gapsBelow.
func collectChunks(chunks []Chunk, gapsBelow map[Chunk]batch.Offset, m *Manifest) []Chunk {
	for _, p := range m.Partitions {
		for _, l := range p.Logs {
			for _, c := range l.Chunks {
				lowest, isKnown := gapsBelow[c]
				if !isKnown {
					chunks, lowest = append(chunks, c), l.GapsBelow
				}
				gapsBelow[c] = min(lowest, l.GapsBelow)
			}
		}
	}
	return chunks
}

func verifyChunks(
	ctx context.Context, s objectstore.Store, chunks []Chunk, gapsBelow map[Chunk]batch.Offset,
	o VerifyOptions,
) ([]*ChunkError, error) {
	meter := newMeter(o.OnProgress)
	meter.expect(sizeOf(chunks))
	bad := make([]*ChunkError, len(chunks))
	var next, unreadable atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range cmp.Or(max(0, o.Workers), defaultWorkers) {
		// The goroutine ends when no chunk is left or ctx ends, and Wait below waits for it.
		group.Go(func() error {
			var buf []byte
			for i := next.Add(1) - 1; i < int64(len(chunks)) && ctx.Err() == nil; i = next.Add(1) - 1 {
				c := chunks[i]
				err := verifyChunk(ctx, s, c, gapsBelow[c], &buf)
				if errors.As(err, &bad[i]) && isUnreadable(err) &&
					(errors.Is(err, objectstore.ErrDenied) || unreadable.Add(1) > unreadableMax) {
					return err
				}
				meter.add(c.Bytes, 0)
			}
			return ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(bad, func(e *ChunkError) bool { return e == nil }), nil
}

// verifyChunk returns a *ChunkError for a bad chunk. It may replace the buffer.
func verifyChunk(
	ctx context.Context, s objectstore.Store, c Chunk, gapsBelow batch.Offset, buf *[]byte,
) error {
	if c.IsEncrypted && !keysOf(s).hasSecret() {
		if err := checkObject(ctx, s, c); err != nil {
			return &ChunkError{Chunk: c, Err: err}
		}
		return nil
	}
	data, err := ReadChunk(ctx, s, c, *buf)
	if err != nil {
		return err
	}
	*buf = data
	return CheckBatches(c, data, gapsBelow)
}

// attribute finds the backups and partitions that need the bad chunks. It reads the manifests
// again, so that Verify never holds more than one. Verify has no lock, so a backup may have been
// pruned meanwhile. Its missing chunks are no damage.
func (r *Report) attribute(ctx context.Context, s objectstore.Store, mayBePruned bool) error {
	bad := map[Chunk]*ChunkError{}
	for _, e := range r.BadChunks {
		bad[e.Chunk] = e
	}
	var remaining []Summary
	for _, b := range r.Backups {
		if b.Damage != nil {
			remaining = append(remaining, b)
			continue
		}
		m, err := loadManifest(ctx, s, b.ID)
		if errors.Is(err, ErrNoBackup) && mayBePruned {
			continue
		} else if err != nil {
			return fmt.Errorf("find what %d bad chunks affect: %w", len(bad), err)
		}
		remaining = append(remaining, b)
		for p, c := range chunksOf(m.Partitions) {
			if e := bad[c]; e != nil {
				e.Backups, e.Partitions = withName(e.Backups, b.ID), withName(e.Partitions, p.Name())
			}
		}
	}
	r.Backups = remaining
	r.BadChunks = slices.DeleteFunc(r.BadChunks, func(e *ChunkError) bool { return e.Backups == nil })
	return nil
}

// withName adds a name to a sorted set.
func withName(names []string, name string) []string {
	if i, found := slices.BinarySearch(names, name); !found {
		return slices.Insert(names, i, name)
	}
	return names
}
