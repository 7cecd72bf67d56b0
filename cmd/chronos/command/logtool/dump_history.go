package logtool

import (
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// historyOf dumps the history in a command or settlement batch, if it has any.
func (d *dumper) historyOf(b batch.Batch) error {
	p, err := history.ReadPayload(staging.HistoryOf(b), b.BaseOffset())
	if err != nil || p.Type == 0 {
		return err
	}
	fields := []dumpField{kv("type", p.Type.String())}
	if p.Type != history.NewEvents {
		fields = append(fields, kv("staging_to", p.To.Staging), kv("log_to", p.To.PartitionLog))
	}
	if p.Since > 0 {
		fields = append(fields, kv("since", output.Timestamp(p.Since)))
	}
	if err := d.out.line(dumpLine{kind: "history", depth: 2, fields: fields}); err != nil {
		return err
	}
	return p.Each(d.historyEvent)
}

func (d *dumper) historyEvent(r *history.Raw) error {
	fields := []dumpField{kv("event", r.Kind.String()), kv("time", output.Timestamp(r.Time))}
	if note, ok := r.Note(); ok {
		fields = append(fields, kv("offset", note.Offset), kv("bytes", len(note.Data)))
		if d.o.records {
			fields = append(fields, kv("data", d.text(note.Data)))
		}
	} else {
		fields = append(fields, kv("id", d.text(r.ID)), kv("offset", r.Offset))
		if r.Kind != history.CancelMissed {
			fields = append(fields, kv("position", r.Position.String()), kv("due", output.Timestamp(r.Due)))
		}
		if r.NewDue != 0 {
			fields = append(fields, kv("new_due", output.Timestamp(r.NewDue)))
		}
	}
	return d.out.line(dumpLine{kind: "event", depth: 3, fields: fields})
}
