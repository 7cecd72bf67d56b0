package httpapi

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
)

// The decoder reads null as an absent field, or as 0 in a list. That can make a request affect more
// than its sender meant: a program sends null when one of its variables is unset.

// restricted is a request body with fields that restrict what the request affects.
type restricted interface {
	// restrictions names the fields that must not be null, given the values of the other fields.
	restrictions() []string
}

func (b filterBody) restrictions() []string {
	fields := []string{"partition", "due_from", "due_to", "recurring", "limit"}
	if b.Key == nil && b.KeyBase64 == nil {
		fields = append(fields, "key", "key_base64")
	}
	if b.ID == nil && b.IDBase64 == nil && b.Prefix == nil && b.Prefix64 == nil {
		fields = append(fields, "id", "id_base64", "id_prefix", "id_prefix_base64")
	}
	return fields
}

func (b *cancelBody) restrictions() []string {
	return append(b.filterBody.restrictions(), "dry_run", "preview")
}

func (b *resetBody) restrictions() []string {
	if b.DryRun {
		return nil
	}
	return []string{"topic", "partition", "dry_run", "preview"}
}

func (b *JobFilter) restrictions() []string {
	fields := []string{"topic", "partition", "offset", "failure"}
	if b.Key == nil && b.KeyBase64 == nil {
		fields = append(fields, "key", "key_base64")
	}
	if b.ID == nil && b.IDBase64 == nil {
		fields = append(fields, "id", "id_base64")
	}
	return fields
}

func (s *JobSelection) restrictions() []string {
	return append(s.JobFilter.restrictions(), "state", "dry_run", "preview")
}

func (b *Redrive) restrictions() []string {
	fields := append(b.JobFilter.restrictions(), "dead_from", "dead_to")
	if b.DryRun {
		return fields
	}
	return append(fields, "limit", "until", "dry_run", "preview")
}

// checkNulls rejects an ambiguous null in text, which has been decoded into body.
func checkNulls(text []byte, body any) error {
	if !bytes.Contains(text, []byte("null")) {
		return nil
	}
	r, isRestricted := body.(restricted)
	if isRestricted && isNull(bytes.TrimSpace(text)) {
		return invalidf("the body is null; send a JSON object")
	}
	fields, err := fieldsOf(text)
	if err != nil || !isRestricted {
		return err
	}
	for _, name := range r.restrictions() {
		if isNull(fields[name]) {
			return invalidf("%s is null; give it a value, or leave it out if it should not restrict"+
				" the request", name)
		}
	}
	return nil
}

// fieldsOf returns the fields of a decoded body by their lowercase names.
func fieldsOf(text []byte) (map[string]json.RawMessage, error) {
	fields := map[string]json.RawMessage{}
	if isNull(bytes.TrimSpace(text)) {
		return fields, nil
	}
	return fields, strictjson.Each(text, func(quoted, value []byte) error {
		name, _ := strictjson.Unquote(quoted)
		name = strings.ToLower(strings.ToUpper(name)) // The decoder folds Unicode case, too.
		if fields[name] != nil {
			return invalidf("%v", strictjson.Repeated(name))
		}
		fields[name] = value
		if value[0] != '[' {
			return nil
		}
		return strictjson.Each(value, func(_, element []byte) error {
			if isNull(element) {
				return invalidf("%s contains null; give each element a value", name)
			}
			return nil
		})
	})
}

// dropEmptyLists makes the empty lists of a decoded body absent, because generated clients send one
// for each list that was never set. A field with the tag empty:"kept" is left alone.
func dropEmptyLists(body any) {
	v := reflect.ValueOf(body).Elem()
	if v.Kind() != reflect.Struct {
		return
	}
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.Type.Kind() != reflect.Slice || !f.IsExported() || f.Tag.Get("empty") == "kept" {
			continue
		}
		if list, err := v.FieldByIndexErr(f.Index); err == nil && list.Len() == 0 {
			list.SetZero()
		}
	}
}

func isNull(value json.RawMessage) bool { return string(value) == "null" }
