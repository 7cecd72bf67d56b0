package logtool

import (
	"errors"

	"github.com/chronosdb/chronosdb/timer/run"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// facts dumps a staged record that keeps a fact, or that forgets some. It adds to the given fields.
func (d *dumper) facts(r *staging.Record, fields []dumpField) error {
	if r.Decision.Action == staging.ActionKeep {
		fields = append(fields, kv("fact", d.text(r.Record.Key)), kv("bytes", len(r.Record.Value)))
		decoded, value := d.factFields(string(r.Record.Key), r.Record.Value)
		fields = append(fields, decoded...)
		if d.o.records && value != nil {
			fields = append(fields, kv("value", d.text(value)))
		}
		return d.out.line(dumpLine{kind: "staged", depth: 2, fields: fields})
	}
	err := d.out.line(dumpLine{kind: "staged", depth: 2, fields: fields})
	readErr := staging.EachForgotten(r.Record.Value, func(key string) {
		if err == nil {
			fact := kv("fact", d.text([]byte(key)))
			err = d.out.line(dumpLine{kind: "forgotten", depth: 3, fields: []dumpField{fact}})
		}
	})
	return errors.Join(err, readErr)
}

// factFields decodes a fact. rest is what the fields leave out.
func (d *dumper) factFields(key string, value []byte) (fields []dumpField, rest []byte) {
	f, err := run.DecodeFact(key, value)
	id := kv("run", d.text([]byte(f.ID)))
	switch {
	case err != nil:
		return []dumpField{kv("broken", err.Error())}, value
	case f.Head != nil:
		fields = []dumpField{
			id, kv("workflow", d.text([]byte(f.Head.Workflow))), kv("state", string(f.Head.State)),
			kv("values", f.Head.Count),
		}
		if f.Head.Round > 0 {
			fields = append(fields, kv("round", f.Head.Round))
		}
		return fields, value
	case f.Expiry != nil:
		return []dumpField{id, kv("holds", "consumed key"), kv("expires_ms", int64(*f.Expiry))}, nil
	case f.Value != nil:
		return append([]dumpField{id}, d.valueFields(f.Value)...), f.Value.Data
	case f.Due != nil:
		return []dumpField{id, kv("state", string(f.Due.State)), kv("due_ms", int64(f.Due.Due))}, nil
	case f.Mark != nil:
		return []dumpField{
			kv("source_partition", f.Mark.Partition), kv("source_epoch", int64(f.Mark.Position.Epoch)),
			kv("source_offset", int64(f.Mark.Position.Offset)),
		}, nil
	}
	for _, state := range run.States {
		fields = append(fields, kv(string(state), f.Counts.Of(state)))
	}
	return fields, nil
}

func (d *dumper) valueFields(v *run.Value) []dumpField {
	fields := []dumpField{kv("sequence", v.Sequence), kv("holds", string(v.Kind))}
	if v.Call != "" {
		fields = append(fields, kv("call", string(v.Call)), kv("index", v.Index))
	}
	if v.Name != "" {
		fields = append(fields, kv("name", d.text([]byte(v.Name))))
	}
	return fields
}
