package logtool

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/shared"
)

// journal dumps the records of the commit journal in dir. If only is not empty, it dumps just the
// records in that file.
func (d *dumper) journal(dir, only string) error {
	if err := d.header("journal", dir); err != nil {
		return err
	}
	n := 0
	err := journal.Inspect(d.fs, dir, func(r journal.Record) error {
		if only != "" && r.File != only {
			return nil
		}
		if err := d.countItem(&n); err != nil {
			return err
		}
		return d.journalRecord(r)
	})
	return d.handleJournalError(err)
}

// handleJournalError handles the error that ended the reading of a journal. It prints corruption as
// a finding, ignores errDumpLimit and returns any other error.
func (d *dumper) handleJournalError(err error) error {
	if corrupt, ok := errors.AsType[*journal.CorruptError](err); ok {
		return d.report(log.SeverityCorrupt, corrupt.File, corrupt.Position, corrupt.Err)
	}
	if errors.Is(err, errDumpLimit) {
		return nil
	}
	return err
}

func (d *dumper) journalRecord(r journal.Record) error {
	err := d.out.line(dumpLine{kind: "commit", depth: 1, fields: []dumpField{
		kv("file", r.File), kv("byte", r.Position), kv("bytes", r.Bytes),
		kv("generation", r.Generation), kv("sequence", r.Sequence), kv("entries", len(r.Entries)),
	}})
	for _, e := range r.Entries {
		if err != nil {
			return err
		}
		err = d.journalEntry(r.File, r.Position, r.Sequence, e)
	}
	return err
}

// unreplayed dumps the journal entries that recovery saved in a log's directory for a later replay.
func (d *dumper) unreplayed(path string) error {
	if err := d.header("unreplayed", path); err != nil {
		return err
	}
	n := 0
	_, err := journal.ReplaySaved(d.fs, path, 0, func(s journal.Sequence, e journal.Entry) error {
		if err := d.countItem(&n); err != nil {
			return err
		}
		return d.journalEntry(path, 0, s, e)
	})
	return d.handleJournalError(err)
}

// journalEntry dumps an entry that is stored in file at or after the byte position at.
func (d *dumper) journalEntry(file string, at int64, s journal.Sequence, e journal.Entry) error {
	line := dumpLine{kind: "commit-entry", depth: 2, fields: []dumpField{
		kv("sequence", s), kv("way", journalKindName(e.Kind)), kv("log", e.Log), kv("segment", e.Segment),
		kv("position", e.Position), kv("first", e.First), kv("end", e.End),
		kv("bytes", e.Length), kv("digest", fmt.Sprintf("%08x", e.Digest)),
	}}
	if e.Kind == journal.Shared {
		line.fields = append(line.fields, kv("shared_file", shared.FileID(e.Place.File).Name()),
			kv("shared_byte", e.Place.At), kv("padding", e.Place.Padding))
	}
	err := d.out.line(line)
	if err == nil && d.o.records {
		err = d.journalBatches(log.BatchAt{File: file, Position: at}, e)
	}
	return err
}

// journalKindName names how an entry's data was written: inline in the journal, directly to the
// segment, or to a shared file.
func journalKindName(k journal.Kind) string {
	switch k {
	case journal.Inline:
		return "inline"
	case journal.Ref:
		return "direct"
	case journal.Shared:
		return "shared"
	default:
		return fmt.Sprintf("Kind(%d)", k)
	}
}

// journalBatches dumps the batches that an entry holds.
func (d *dumper) journalBatches(at log.BatchAt, e journal.Entry) error {
	rest := slices.Concat(e.Payload...)
	for len(rest) > 0 {
		b, after, err := batch.Next(rest)
		if err == nil {
			err = batch.CheckStored(b)
		}
		if err != nil {
			return d.report(log.SeverityCorrupt, at.File, at.Position, err)
		}
		at.Batch = b
		if err := d.batch(at, false); err != nil {
			return err
		}
		rest = after
	}
	return nil
}
