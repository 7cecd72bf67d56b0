package apply

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/yamlfile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	// headerOwner holds the name of the file that has declared a recurring record.
	headerOwner = "chronos-declared-by"
	// longAgo is the time at which a file is checked by itself, so that no end time has passed.
	longAgo clock.UnixMs = 1_000_000_000_000
)

// options maps the keys of a file to control headers.
var options = func() map[string]string {
	all := map[string]string{}
	for _, o := range record.Options {
		if !o.IsOneOff {
			all[o.Flag] = o.Header
		}
	}
	return all
}()

// keyOf returns the key that sets a control header, or "".
func keyOf(header string) string {
	for key, name := range options {
		if name == header {
			return key
		}
	}
	return ""
}

// jobID identifies a recurring record.
type jobID struct{ topic, id string }

// declared is a recurring record of the file.
type declared struct {
	entry
	jobID
	fields batch.RecordFields
}

func (r *reader) record(item *yaml.Node) {
	keys := slices.Concat([]string{"topic", "key", "value", "header"},
		slices.Sorted(maps.Keys(options)))
	one, before := &declared{line: item.Line, lines: map[string]int{}}, len(r.problems)
	one.fields.Value = []byte{}
	for _, f := range r.fields(item, "id, topic and cron", foldRecordKey) {
		one.lines[f.key] = f.line
		switch {
		case !slices.Contains(keys, f.key):
			r.unknown(f, keys)
		case f.key == "header":
			r.headers(one, f)
		default:
			r.option(one, f)
		}
	}
	if yamlfile.Target(item).Kind != yaml.MappingNode {
		return
	}
	for _, key := range []string{"id", "topic"} {
		if one.lines[key] == 0 {
			r.add(one.line, "the key %q is missing", key)
		}
	}
	if one.lines["cron"] == 0 && one.lines["every"] == 0 {
		r.add(one.line, `a recurring record needs the key "cron" or "every"`)
	} else {
		r.checkOptions(one)
	}
	if line, isKnown := r.recordLines[one.jobID]; !isKnown {
		r.recordLines[one.jobID] = one.line
	} else if one.id != "" {
		r.add(one.lineOf("id"), "line %d already declares the ID %q in this topic", line, one.id)
	}
	one.isBroken = len(r.problems) > before
	r.records = append(r.records, one)
}

func (r *reader) option(one *declared, f field) {
	text, ok := r.text(f)
	switch unitErr := record.ByFlag(f.key).CheckUnit(text); {
	case !ok:
	case f.key == "topic":
		r.isTopicName(f.key, text, f.line)
		one.topic = text
	case f.key == "key":
		one.fields.Key = []byte(text)
	case f.key == "value":
		one.fields.Value = []byte(text)
	case unitErr != nil:
		r.add(f.line, "%s: %v", f.key, unitErr)
	default:
		if f.key == "id" {
			one.id = string(batch.WithoutQuotes([]byte(text)))
		}
		one.fields = withHeader(one.fields, options[f.key], []byte(text))
	}
}

func (r *reader) headers(one *declared, section field) {
	for _, f := range r.pairs(section, "content-type", func(name string) string { return name }) {
		text, ok := r.text(f)
		switch name := []byte(f.key); {
		case !ok:
		case keyOf(f.key) != "":
			r.add(f.line, "header %s: write the key %q instead", f.key, keyOf(f.key))
		case f.key == "", f.key == headerOwner, batch.IsControlHeader(name), batch.IsServerHeader(name),
			batch.IsJobHeader(name):
			r.add(f.line, "header %q: this name is reserved; choose another", f.key)
		default:
			one.fields = withHeader(one.fields, f.key, []byte(text))
		}
	}
}

func (one *declared) setOwner(name string) {
	one.fields = withHeader(one.fields, headerOwner, []byte(name))
}

// standIns are valid values that replace a rejected recurrence, which other options depend on.
var standIns = map[string]string{
	batch.HeaderScheduleCron: "0 0 * * *", batch.HeaderScheduleEvery: "1d",
}

// checkOptions reports the options that any server would reject. The server's code stops at the
// first, so each rejected option is replaced or left out, and the check is repeated.
func (r *reader) checkOptions(one *declared) {
	fields, isReported := one.fields, map[string]bool{}
	for key, header := range options { // A rejected key has no header.
		if text := standIns[header]; one.lines[key] != 0 && text != "" && valueOf(fields, header) == nil {
			fields, isReported[header] = withHeader(fields, header, []byte(text)), true
		}
	}
	for range len(options) {
		// Only the plan knows whether a cron is new.
		_, err := record.Check(record.Record{Headers: fields.Headers, MayContinue: true},
			record.Topic{}, longAgo)
		rejected, isOption := errors.AsType[*batch.ControlError](err)
		if err == nil || isOption && isReported[rejected.Header] {
			return
		}
		r.problems = append(r.problems, one.problemOf(err))
		if !isOption {
			return
		}
		var value []byte
		if text := standIns[rejected.Header]; text != "" {
			value = []byte(text)
		}
		fields, isReported[rejected.Header] = withHeader(fields, rejected.Header, value), true
	}
}

// problemOf converts an error that names control headers to one that names keys.
func (one *declared) problemOf(err error) problem {
	p := problem{one.line, err.Error()}
	if rejected, ok := errors.AsType[*batch.ControlError](err); ok {
		p = problem{one.lineOf(keyOf(rejected.Header)), rejected.Error()}
	}
	for key, header := range options {
		p.Message = strings.ReplaceAll(p.Message, header, key)
	}
	return p
}

// valueOf returns the value of a header, or nil.
func valueOf(fields batch.RecordFields, name string) []byte {
	for _, h := range fields.Headers {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

// withHeader returns a copy of a record in which a header is set, or removed if value is nil.
func withHeader(fields batch.RecordFields, name string, value []byte) batch.RecordFields {
	fields.Headers = slices.DeleteFunc(slices.Clone(fields.Headers),
		func(h batch.Header) bool { return h.Key == name })
	if value != nil {
		fields.Headers = append(fields.Headers, batch.Header{Key: name, Value: value})
	}
	return fields
}

// job is a record as the server compares it with a pending one.
type job struct {
	staging.Declaration // the zero value for a record that does not recur
	control             batch.Control
	bytes               int
}

func jobOf(fields batch.RecordFields) (j job, _ error) {
	b, err := record.Encode(fields)
	if err != nil {
		return j, err
	}
	parsed, _, err := batch.ParseRecord(b.Records())
	if err != nil {
		return j, err
	}
	j.control, err = staging.ParseControl(parsed, batch.ControlNames{})
	if err != nil {
		return j, err
	}
	all := staging.Declarations{}
	err = all.Add(parsed, &j.control, "")
	j.Declaration, j.bytes = all[string(j.control.ID)], len(b)
	return j, err
}

// foldRecordKey also accepts due, which schedule put and HTTP have for at.
func foldRecordKey(key string) string {
	if key = usage.FoldName(key); key == "due" {
		return "at"
	}
	return key
}
