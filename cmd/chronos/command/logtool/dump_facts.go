package logtool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/timer/run"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// facts dumps a staged record that keeps a fact, or that forgets some. It adds to the given fields.
func (d *dumper) facts(r *staging.Record, fields []dumpField) error {
	if r.Decision.Action == staging.ActionKeep {
		fields = append(fields, kv("fact", d.text(r.Record.Key)), kv("bytes", len(r.Record.Value)))
		decoded, value := d.factFields(oneFact{string(r.Record.Key), r.Record.Value})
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

// factFields decodes a fact by timer/run/FORMAT.md. value is what the fields leave out.
func (d *dumper) factFields(f oneFact) (_ []dumpField, value []byte) {
	if id, isHead := strings.CutPrefix(f.key, run.HeadKey("")); isHead {
		return d.headFields(id, f), f.value
	}
	const dueIDAt = 1 + 1 + 8
	switch key := []byte(f.key); {
	case strings.HasPrefix(f.key, "v"):
		return d.valueFields(key[1:], f.value)
	case strings.HasPrefix(f.key, "d") && len(key) > dueIDAt && int(key[1]) < len(run.States):
		return []dumpField{
			kv("run", d.text(key[dueIDAt:])), kv("state", string(run.States[key[1]])),
			kv("due_ms", int64(binary.BigEndian.Uint64(key[2:])^1<<63)),
		}, nil
	case strings.HasPrefix(f.key, "m"):
		r := varint.NewReader(f.value)
		r.Require(r.Byte() == factVersion)
		fields := []dumpField{
			kv("source_partition", d.text(key[1:])), kv("source_epoch", int64(r.Unsigned(math.MaxInt32))),
			kv("source_offset", int64(r.Unsigned(math.MaxInt64))),
		}
		if r.IsDone() {
			return fields, nil
		}
	case f.key == "c":
		if counts, err := run.Count(f); err == nil {
			var fields []dumpField
			for _, state := range run.States {
				fields = append(fields, kv(string(state), counts.Of(state)))
			}
			return fields, nil
		}
	}
	return nil, f.value
}

const factVersion = 1

// The places in these lists are the codes in facts.
var (
	valueKinds = []run.Kind{
		run.KindData, run.KindOutcome, run.KindFailure, run.KindDeadline, run.KindChildren,
		run.KindChild, run.KindSignal, run.KindCancellation, run.KindResult,
	}
	valueCalls = []run.Call{"", run.CallStep, run.CallSleep, run.CallWait, run.CallMap}
)

// valueFields takes a key without its first byte, and also returns the value's JSON.
func (d *dumper) valueFields(key, value []byte) (fields []dumpField, data []byte) {
	const nameAt = 1 + 1 + 4 + 1
	if len(key) == 0 || len(key) < 1+int(key[0])+nameAt {
		return nil, value
	}
	id, label := key[1:1+int(key[0])], key[1+int(key[0]):]
	r := varint.NewReader(value)
	r.Require(r.Byte() == factVersion)
	sequence, _, _ := r.Unsigned(math.MaxInt32), r.Signed(), r.Byte()
	data = r.Text(uint64(r.Len()))
	nameEnd := nameAt + int(label[nameAt-1])
	if !r.IsDone() || nameEnd > len(label) || int(label[0]) >= len(valueKinds) ||
		int(label[1]) >= len(valueCalls) {
		return nil, value
	}
	fields = []dumpField{
		kv("run", d.text(id)), kv("sequence", int64(sequence)),
		kv("holds", string(valueKinds[label[0]])),
	}
	if call := valueCalls[label[1]]; call != "" {
		index := int64(binary.BigEndian.Uint32(label[2:]))
		fields = append(fields, kv("call", string(call)), kv("index", index))
	}
	if nameEnd > nameAt {
		fields = append(fields, kv("name", d.text(label[nameAt:nameEnd])))
	}
	return fields, data
}

func (d *dumper) headFields(id string, f oneFact) []dumpField {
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
