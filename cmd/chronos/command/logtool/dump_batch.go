package logtool

import (
	"errors"
	"fmt"
	"path/filepath"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// dumpInflateMax limits the decompressed size of a batch whose records are printed.
const dumpInflateMax = 256 << 20

// segment dumps the batches of a segment file.
func (d *dumper) segment(path string) error {
	dir := d.fs.PathDir(path)
	commands := d.fs.PathBase(dir) == metadata.LogName &&
		d.fs.PathBase(d.fs.PathDir(dir)) == "metadata"
	flushed, hasFlushed := d.flushedEnd(dir)
	if err := d.header("segment", path); err != nil {
		return err
	}
	n := 0
	sum, err := log.InspectSegment(path, log.SegmentInspection{
		FS: d.fs,
		OnBatch: func(b log.BatchAt) error {
			if int64(b.Batch.LastOffset()) < d.o.from {
				return nil
			}
			if err := d.countItem(&n); err != nil {
				return err
			}
			return d.batch(b, commands)
		},
		OnCorruption: func(s log.SegmentCorruption) error {
			found := s.Finding(log.SeverityCorrupt)
			if hasFlushed && s.Offset >= flushed {
				found = s.Finding(log.SeverityInfo)
			}
			return d.finding(found)
		},
	})
	if err != nil {
		return err
	}
	return d.out.line(dumpLine{kind: "segment-end", depth: 1, fields: []dumpField{
		kv("byte", sum.EndPos), kv("next_offset", sum.End), kv("file_bytes", sum.Bytes),
		kv("batches", sum.Batches), kv("records", sum.Records),
		kv("max_time", output.Timestamp(sum.MaxTime)),
		kv("zeros_behind", sum.ZeroTail),
	}})
}

// flushedEnd returns the flushed end offset from the recovery-point file in dir. The dump treats
// invalid data beyond that offset as an unacknowledged tail, not as corruption.
func (d *dumper) flushedEnd(dir string) (end batch.Offset, known bool) {
	slots, err := log.InspectRecoveryPoint(d.fs, d.fs.PathJoin(dir, log.RecoveryPointName))
	if err != nil {
		return 0, false
	}
	for _, s := range slots {
		if s.Newest {
			return s.FlushedEnd, true
		}
	}
	return 0, false
}

// batch dumps the header of a batch, any content that the server itself wrote into it and, with
// --records, the client's records. The parameter commands is true for a batch of the metadata log.
func (d *dumper) batch(b log.BatchAt, commands bool) error {
	h := b.Batch
	first := kv("first_time", output.Timestamp(h.BaseTimestamp()))
	if at, ok := h.DeleteHorizon(); ok { // Compaction stores it in the base timestamp field.
		first = kv("delete_horizon", output.Timestamp(at))
	}
	line := dumpLine{kind: "batch", depth: 1, fields: []dumpField{
		kv("byte", b.Position), kv("base", h.BaseOffset()), kv("last", h.LastOffset()),
		kv("records", h.Count()), kv("bytes", len(h)), kv("epoch", h.LeaderEpoch()),
		kv("crc", fmt.Sprintf("%08x", h.CRC())), kv("codec", h.Codec().String()),
		first, kv("max_time", output.Timestamp(h.MaxTimestamp())),
	}}
	if h.ProducerID() >= 0 {
		line.fields = append(line.fields, kv("producer", h.ProducerID()),
			kv("producer_epoch", h.ProducerEpoch()), kv("first_sequence", h.BaseSequence()),
			kv("last_sequence", h.LastSequence()))
	}
	held := h.Kind() == batch.KindTransaction && !h.IsControl()
	line.fields = append(line.fields, kv("log_append_time", h.TimestampType() == batch.LogAppendTime),
		kv("transactional", h.IsTransactional()), kv("control", h.IsControl()),
		kv("delivered", h.IsDelivery()), kv("staged", h.Kind() == batch.KindStaged),
		kv("job_options", h.HasJobOptions()), kv("held", held), kv("parted", h.IsSplit()),
		kv("settlement", h.Kind() == batch.KindSettlement),
		kv("command", h.Kind() == batch.KindCommand),
		kv("message_ids", h.HasMessageIDs() || h.Kind() == batch.KindMessageIDs))
	if err := d.out.line(line); err != nil {
		return err
	}
	var err error
	switch {
	case h.Kind() == batch.KindStaged, held:
		err = staging.InspectRecords(h, d.staged)
	case h.Kind() == batch.KindSettlement:
		err = errors.Join(d.settlement(h), d.historyOf(h))
	case h.Kind() == batch.KindCommand:
		err = errors.Join(d.stagingCommands(h), d.annotations(h), d.historyOf(h))
	case h.Kind() == batch.KindMessageIDs:
		err = dedup.Each(h, d.messageID)
	case commands:
		err = d.metadataCommands(b)
	case filepath.Base(filepath.Dir(filepath.Dir(b.File))) == datadir.Groups:
		err = d.raftRecord(h)
	case d.o.records:
		err = d.recordsOf(h)
	}
	if err != nil && !errors.Is(err, errDumpWrite) {
		return d.report(log.SeverityCorrupt, b.File, b.Position, err)
	}
	return err
}

func (d *dumper) recordsOf(b batch.Batch) error {
	r, err := batch.NewReader(b, dumpInflateMax)
	if err != nil {
		return err
	}
	defer r.Close()
	for {
		rec, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		// A relative path or a copy does not show that a segment belongs to the metadata log.
		rec.Value = metadata.HideCredentials(rec.Value)
		fields := append([]dumpField{
			kv("offset", b.BaseOffset()+batch.Offset(rec.OffsetDelta)),
			kv("time", output.Timestamp(b.Timestamp(rec))),
		}, d.content(rec, rec.Headers.Count)...)
		if err := d.out.line(dumpLine{kind: "record", depth: 2, fields: fields}); err != nil {
			return err
		}
	}
}

// staged dumps a record of the staging log with its decision: the action and due time that the
// leader determined when it appended the record.
func (d *dumper) staged(r staging.Record) error {
	dec := r.Decision
	fields := []dumpField{
		kv("offset", r.Position.Offset), kv("position", r.Position.String()),
		kv("action", dec.Action.String()), kv("due", output.Timestamp(dec.Due)), kv("due_ms", dec.Due),
		kv("appended", output.Timestamp(dec.Appended)), kv("time", output.Timestamp(dec.Timestamp)),
		kv("codec", dec.Codec.String()), kv("flags", dec.Flags.String()),
	}
	fields = append(fields, d.scheduleOptions(dec)...)
	if dec.Action == staging.ActionKeep || dec.Action == staging.ActionForget {
		return d.facts(&r, fields)
	}
	if d.o.records {
		fields = append(fields, d.content(r.Record, r.Record.Headers.Count-1)...)
	}
	return d.out.line(dumpLine{kind: "staged", depth: 2, fields: fields})
}

// scheduleOptions returns the fields for the optional IDs, expiry and recurrence of a staged
// record.
func (d *dumper) scheduleOptions(dec staging.Decision) (fields []dumpField) {
	t, err := dec.Options()
	if err != nil {
		return []dumpField{kv("terms", err.Error())}
	}
	if len(t.ID) > 0 {
		fields = append(fields, kv("id", d.text(t.ID)))
	}
	if len(t.ExtraRunOf) > 0 {
		fields = append(fields, kv("extra_run_of", d.text(t.ExtraRunOf)))
	}
	if len(t.Cancel) > 0 {
		fields = append(fields, kv("cancel", d.text(t.Cancel)))
	}
	if t.Voids != 0 {
		fields = append(fields, kv("voids_here", t.Voids&staging.VoidsHere != 0),
			kv("voids_elsewhere", t.Voids&staging.VoidsElsewhere != 0))
	}
	if len(t.MessageID) > 0 {
		fields = append(fields, kv("message_id", d.text(t.MessageID)))
	}
	if t.HasExpire() {
		fields = append(fields, kv("expire", output.Timestamp(t.Expire)))
	}
	r := t.Recur
	switch {
	case r.Cron != "":
		fields = append(fields, kv("cron", r.Cron), kv("tz", r.Tz))
	case r.Every > 0:
		fields = append(fields, kv("every", r.Every.String()))
	}
	if r.Count > 0 {
		fields = append(fields, kv("count", r.Count))
	}
	if r.Overlap != batch.OverlapAllow {
		fields = append(fields, kv("overlap", r.Overlap.String()))
	}
	if j := r.Jitter; j.Window > 0 {
		fields = append(fields, kv("jitter", j.Window.String()), kv("jitter_offset", j.Offset.String()))
	}
	if r.MaxLateness > 0 {
		fields = append(fields, kv("max_lateness", r.MaxLateness.String()))
	}
	return fields
}

// stagingCommands dumps the commands with which the leader or an operator changed records after
// they were staged.
func (d *dumper) stagingCommands(b batch.Batch) error {
	commands, err := staging.ReadCommands(b)
	if err != nil {
		return err
	}
	for i := range commands {
		c := &commands[i]
		fields := []dumpField{
			kv("offset", b.BaseOffset()), kv("verb", c.Op.String()),
			kv("position", c.Key.Position.String()), kv("due", output.Timestamp(c.Key.Due)),
			kv("due_ms", c.Key.Due),
		}
		if len(c.ID) > 0 {
			fields = append(fields, kv("id", d.text(c.ID)))
		}
		if c.Cause != staging.CauseNone {
			fields = append(fields, kv("cause", c.Cause.String()))
		}
		if c.Op.HasDue() && c.Due != entry.Never {
			fields = append(fields, kv("next", output.Timestamp(c.Due)), kv("next_ms", c.Due))
		}
		if err := d.out.line(dumpLine{kind: "command", depth: 2, fields: fields}); err != nil {
			return err
		}
	}
	return nil
}

// annotations dumps what a command batch says about ended and held recurring records.
func (d *dumper) annotations(b batch.Batch) error {
	all, err := staging.ReadAnnotations(b)
	for i := 0; i < len(all) && err == nil; i++ {
		a := &all[i]
		fields := []dumpField{
			kv("offset", b.BaseOffset()), kv("verb", a.Kind.String()), kv("id", d.text([]byte(a.ID))),
		}
		if a.Kind == staging.AnnotateEnded {
			ended, err := staging.DecodeEnded([]byte(a.Memory))
			if err != nil {
				return err
			}
			fields = append(fields, kv("position", a.Of.String()), kv("runs", ended.Runs),
				kv("kept_until", output.Timestamp(ended.KeptUntil)))
		}
		err = d.out.line(dumpLine{kind: "annotation", depth: 2, fields: fields})
	}
	return err
}

// messageID dumps the message ID of a record that is no longer in the logs.
func (d *dumper) messageID(id []byte, appended batch.UnixMs) error {
	return d.out.line(dumpLine{kind: "message-id", depth: 2, fields: []dumpField{
		kv("id", d.text(id)), kv("appended", output.Timestamp(appended)),
	}})
}

// settlement dumps a settlement batch, which records the outcomes of staged records.
func (d *dumper) settlement(b batch.Batch) error {
	settledTo, ranges, err := staging.InspectSettlement(b)
	if err != nil {
		return err
	}
	err = d.out.line(dumpLine{kind: "settlement", depth: 2, fields: []dumpField{
		kv("offset", b.BaseOffset()), kv("settled_to", settledTo), kv("ranges", len(ranges)),
	}})
	for _, r := range ranges {
		if err != nil {
			return err
		}
		err = d.out.line(dumpLine{kind: "settled", depth: 3, fields: []dumpField{
			kv("epoch", r.Epoch), kv("first", r.First), kv("last", r.Last), kv("occurrence", r.Occurrence),
			kv("fate", r.Outcome.String()),
		}})
	}
	return errors.Join(err, d.pendingStates(b))
}

// pendingStates dumps the states that a settlement stores for records that are still pending.
func (d *dumper) pendingStates(b batch.Batch) error {
	s, err := staging.InspectStates(b)
	if err != nil || s.AsOf == 0 {
		return err
	}
	err = d.out.line(dumpLine{kind: "standings", depth: 3, fields: []dumpField{
		kv("as_of", s.AsOf), kv("paused", s.Paused), kv("records", len(s.Records)),
	}})
	for _, r := range s.Records {
		if err != nil {
			return err
		}
		fields := []dumpField{
			kv("position", r.Position.String()), kv("due", output.Timestamp(r.Due)),
			kv("scheduled", output.Timestamp(r.Scheduled)), kv("moved", r.Moved), kv("landed", r.Committed),
		}
		if r.Paused {
			fields = append(fields, kv("paused", true))
		}
		err = d.out.line(dumpLine{kind: "standing", depth: 4, fields: fields})
	}
	return err
}

// content returns the fields for a record's key, value and leading headers. The parameter headers
// is the number of headers to include.
func (d *dumper) content(rec batch.Record, headers int) []dumpField {
	fields := []dumpField{kv("key", d.text(rec.Key)), kv("value", d.text(rec.Value))}
	var shown dumpPairs
	err := rec.EachHeader(func(key, value []byte) bool {
		if len(shown) == headers {
			return false
		}
		shown = append(shown, kv(string(key), d.text(value)))
		return true
	})
	if err != nil {
		shown = append(shown, kv("broken", err.Error()))
	}
	if len(shown) > 0 {
		fields = append(fields, kv("headers", shown))
	}
	return fields
}

// text formats a key or value, truncated to --value-bytes. Data that is not valid UTF-8 is shown in
// hexadecimal.
func (d *dumper) text(p []byte) any {
	if p == nil {
		return nil
	}
	cut := p[:min(len(p), max(d.o.valueBytes, 0))]
	more := ""
	if len(cut) < len(p) {
		more = fmt.Sprintf("... %d bytes", len(p))
	}
	// Drop a character that the truncation has split, so that it does not force hexadecimal output.
	whole := cut
	for i := 0; i < utf8.UTFMax && len(cut) < len(p) && !utf8.Valid(whole) && len(whole) > 0; i++ {
		whole = whole[:len(whole)-1]
	}
	if utf8.Valid(whole) {
		return string(whole) + more
	}
	return fmt.Sprintf("0x%x%s", cut, more)
}
