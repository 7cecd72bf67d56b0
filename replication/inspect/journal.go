package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
)

// journalRef is a journal entry that refers to bytes in a segment or in a shared file.
type journalRef struct {
	sequence journal.Sequence
	entry    journal.Entry
}

// journalInspection is the state of verifying the commit journal.
type journalInspection struct {
	v    *dirVerification
	refs []journalRef                // bounded by the size of the journal
	last map[string]journal.Sequence // for each log, the newest record that has an entry for it
}

// read reads all journal records. It reports corruption as a *journal.CorruptError.
func (j *journalInspection) read(ctx context.Context, dir string) error {
	j.refs, j.last = nil, map[string]journal.Sequence{}
	return journal.Inspect(j.v.o.FS, dir, func(r journal.Record) error {
		for _, e := range r.Entries {
			j.last[e.Log] = r.Sequence
			if e.Kind != journal.Inline && e.Length > 0 {
				j.refs = append(j.refs, journalRef{r.Sequence, e})
			}
		}
		return ctx.Err()
	})
}

// checkRefs verifies that the segments contain the referenced bytes. It skips bytes that a log's
// recovery-point file already covers, because the verification of the log checks those. It also
// skips each log's newest record, whose commit a crash may have interrupted before it was
// acknowledged. Shared bytes were durable before their record was written.
func (j *journalInspection) checkRefs(ctx context.Context, onFinding func(log.Finding)) error {
	for _, ref := range j.refs {
		if err := ctx.Err(); err != nil {
			return err
		}
		if ref.entry.Kind == journal.Ref && ref.sequence == j.last[ref.entry.Log] {
			continue
		}
		dir := j.logDir(ref.entry.Log)
		if !j.isNeeded(dir, ref) {
			continue
		}
		intact, path, err := log.InspectRef(j.v.o.FS, dir, ref.entry)
		// Check again, because a running server may have compacted or deleted the segment and advanced
		// the recovery point.
		if intact || !j.isNeeded(dir, ref) || IsDeleted(j.v.o.FS, dir) {
			continue
		}
		what := fmt.Errorf("%w: record %d of the commit journal expects offsets %d to %d in the %d "+
			"bytes at this position, but they are not there", batch.ErrCorrupt, ref.sequence,
			ref.entry.First,
			ref.entry.End-1, ref.entry.Length)
		pos := ref.entry.Position
		if ref.entry.Kind == journal.Shared {
			pos, what = int64(ref.entry.Place.At), fmt.Errorf("log %s: %w", ref.entry.Log, what)
		}
		onFinding(log.Finding{
			Severity: log.SeverityCorrupt, File: path, Position: pos, Err: errors.Join(what, err),
		})
	}
	return nil
}

// logDir returns the directory of a log, given its name in the journal.
func (j *journalInspection) logDir(name string) string {
	parts := append([]string{j.v.o.DataDir}, strings.Split(name, "/")...)
	return j.v.o.FS.PathJoin(parts...)
}

// isNeeded reports whether recovery depends on a reference: the log exists, and its recovery-point
// file does not cover the bytes.
func (j *journalInspection) isNeeded(dir string, ref journalRef) bool {
	slots, err := log.InspectRecoveryPoint(j.v.o.FS, j.v.o.FS.PathJoin(dir, log.RecoveryPointName))
	if errors.Is(err, fs.ErrNotExist) {
		return false // The topic was deleted, or the missing file is reported elsewhere.
	}
	for _, s := range slots {
		if s.Newest {
			return ref.sequence >= journal.Sequence(s.JournalFrom) &&
				batch.Offset(ref.entry.End) > s.FlushedEnd
		}
	}
	return false
}
