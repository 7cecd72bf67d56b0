package httpapi

import (
	"fmt"
	"testing"
)

// TestSpecIsExtensible checks that response schemas allow new fields and values, because generated
// clients reject anything that the schema forbids. Request schemas must forbid unknown fields,
// because an ignored misspelled filter could cancel more records than intended.
func TestSpecIsExtensible(t *testing.T) {
	d := loadSpec(t)
	for _, op := range d.operations() {
		name := op.method + " " + op.path
		objects := d.objects(t, op.node["responses"], name+" responses", wantOpen)
		if objects == 0 && op.path != "/v1/openapi.yaml" { // this route returns text
			t.Errorf("%s: no object found in its responses; the walk is broken", name)
		}
		if body := op.node["requestBody"]; body != nil && at(body, "content", BatchesMediaType) == nil {
			if d.objects(t, body, name+" request", wantStrict) == 0 {
				t.Errorf("%s: no object found in its request; the walk is broken", name)
			}
		}
	}
}

// wantOpen returns an error if the schema could make a client reject the response of a newer
// server.
func wantOpen(schema map[string]any) error {
	for _, word := range []string{"enum", "const", "maxProperties", "oneOf", "not"} {
		if schema[word] != nil {
			return fmt.Errorf("%s is not extensible; list the known values in %s", word, openEnum)
		}
	}
	for _, word := range []string{"additionalProperties", "unevaluatedProperties"} {
		if schema[word] == false {
			return fmt.Errorf("%s is false, so that no field can be added", word)
		}
	}
	return nil
}

// wantStrict returns an error if an object schema allows unknown fields. A map, such as that of
// configs, has no fields, and its handler checks the names.
func wantStrict(schema map[string]any) error {
	isMap := asMap(schema["additionalProperties"]) != nil
	if schema["type"] == "object" && !isMap && schema["additionalProperties"] != false {
		return fmt.Errorf("additionalProperties is not false, so a misspelled field is accepted")
	}
	return nil
}

// objects calls check for every schema below node, and returns the number of object schemas. It
// follows references and skips examples.
func (d *apiSpec) objects(
	t *testing.T, node any, where string, check func(map[string]any) error,
) (found int) {
	t.Helper()
	switch node := d.resolve(t, node).(type) {
	case []any:
		for i, child := range node {
			found += d.objects(t, child, fmt.Sprintf("%s[%d]", where, i), check)
		}
	case map[string]any:
		if err := check(node); err != nil {
			t.Errorf("%s: %v", where, err)
		}
		if node["type"] == "object" {
			found++
		}
		for key, child := range node {
			if key != "example" && key != "examples" {
				found += d.objects(t, child, where+" "+key, check)
			}
		}
	}
	return found
}
