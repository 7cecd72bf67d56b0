package httpapi

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// encoding/json reads null as an absent field, or as 0 in a list, and keeps the last of two fields
// with one name. Each of these can make a request affect more than its sender meant: a program
// sends null when one of its variables is unset.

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

func (b *resetBody) restrictions() []string {
	if b.DryRun {
		return nil
	}
	return []string{"topic", "partition", "dry_run"}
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
	return append(s.JobFilter.restrictions(), "state", "dry_run")
}

func (b *Redrive) restrictions() []string {
	fields := append(b.JobFilter.restrictions(), "dead_from", "dead_to")
	if b.DryRun {
		return fields
	}
	return append(fields, "limit", "until", "dry_run")
}

// checkFields rejects ambiguous fields in text, which has been decoded into body. It returns
// the result of fieldsOf.
func checkFields(text []byte, body any) (map[string]json.RawMessage, error) {
	fields, err := fieldsOf(text)
	r, isRestricted := body.(restricted)
	if err != nil || !isRestricted {
		return fields, err
	}
	if isNull(bytes.TrimSpace(text)) {
		return nil, invalidf("the body is null; send a JSON object")
	}
	for _, name := range r.restrictions() {
		if isNull(fields[name]) {
			return nil, invalidf("%s is null; give it a value, or leave it out if it should not restrict"+
				" the request", name)
		}
	}
	return fields, nil
}

// fieldsOf returns the fields of a JSON object by their lowercase names.
func fieldsOf(text []byte) (map[string]json.RawMessage, error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	if _, err := decoder.Token(); err != nil {
		return nil, err
	}
	fields := map[string]json.RawMessage{}
	for decoder.More() {
		token, err := decoder.Token()
		if err != nil {
			return nil, err
		}
		name, _ := token.(string)
		name = strings.ToLower(strings.ToUpper(name)) // encoding/json folds Unicode case, too.
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}
		if earlier, ok := fields[name]; ok && !bytes.Equal(earlier, value) {
			return nil, invalidf("%s is given twice with different values; give it once", name)
		}
		var list []json.RawMessage
		if json.Unmarshal(value, &list) == nil && slices.ContainsFunc(list, isNull) {
			return nil, invalidf("%s contains null; give each element a value", name)
		}
		fields[name] = value
	}
	return fields, nil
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
