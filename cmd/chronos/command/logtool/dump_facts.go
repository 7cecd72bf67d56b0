package logtool

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/chronosdb/chronosdb/timer/run"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// facts dumps a staged record that keeps a fact, or that forgets some. It adds to the given fields.
func (d *dumper) facts(r *staging.Record, fields []dumpField) error {
	if r.Decision.Action == staging.ActionKeep {
		fields = append(fields, kv("fact", d.text(r.Record.Key)), kv("bytes", len(r.Record.Value)))
		fields = append(fields, d.headFields(oneFact{string(r.Record.Key), r.Record.Value})...)
		if d.o.records {
			fields = append(fields, kv("value", d.text(r.Record.Value)))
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

// headFields decodes a fact if it is the head of a run.
func (d *dumper) headFields(f oneFact) []dumpField {
	id, isHead := strings.CutPrefix(f.key, run.HeadKey(""))
	if !isHead {
		return nil
	}
	r, err := run.Load(f, run.Lookup{ID: id}, math.MinInt64) // No run has expired by then.
	if r == nil {
		return []dumpField{kv("broken", fmt.Sprint(err))}
	}
	return []dumpField{
		kv("run", d.text([]byte(id))), kv("workflow", d.text([]byte(r.Head.Workflow))),
		kv("state", string(r.Head.State)), kv("values", r.Head.Count),
	}
}

// oneFact implements run.Facts.
type oneFact struct {
	key   string
	value []byte
}

func (f oneFact) Fact(key string) ([]byte, bool, error) { return f.value, key == f.key, nil }

func (oneFact) FactKeys(_, _ string, _ func(string) bool) error { return nil }
