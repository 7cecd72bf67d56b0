package httpapi

import (
	"slices"
	"strings"
	"testing"
)

// mayHoldRecords reports whether a part of openapi.yaml has raw bytes, or a field for a record's key or value. Such a
// field always has a twin for bytes that are not UTF-8. The reasons of failed attempts often quote their record.
func (d *apiSpec) mayHoldRecords(t *testing.T, node any) bool {
	t.Helper()
	switch node := d.resolve(t, node).(type) {
	case []any:
		return slices.ContainsFunc(node, func(child any) bool { return d.mayHoldRecords(t, child) })
	case map[string]any:
		for name, child := range node {
			isRaw := strings.Contains(name, "/") && name != "application/json" && name != "application/yaml"
			isContent := slices.Contains([]string{"key_base64", "value_base64", "failures", "values_cut"}, name)
			if isRaw || isContent || d.mayHoldRecords(t, child) {
				return true
			}
		}
	}
	return false
}

// The other tests check that responses have only the fields that openapi.yaml documents.
func TestEveryRouteThatRevealsRecordsSaysSo(t *testing.T) {
	d := loadSpec(t)
	for _, r := range routes {
		response := at(d.root, "paths", r.path, strings.ToLower(r.method), "responses", "200")
		if want := d.mayHoldRecords(t, response); r.reveals != want {
			t.Errorf("%s %s must set reveals to %v, which decides whether its readers are audited", r.method, r.path, want)
		}
	}
}
