package httpapi

import (
	"fmt"
	"testing"
)

// TestDescriptionLeavesRoomToGrow: clients that are generated from the description refuse what it
// rules out, so an answer must rule out no new field and no new value. A request does: a misspelt
// field would otherwise be ignored, and more cancelled than was meant.
func TestDescriptionLeavesRoomToGrow(t *testing.T) {
	d := describe(t)
	for _, op := range d.operations() {
		name := op.method + " " + op.path
		objects := d.objects(t, op.node["responses"], name+" answers", wantOpen)
		if objects == 0 && op.path != "/v1/openapi.yaml" { // which is answered as text
			t.Errorf("%s: no object found in its answers; the walk is broken", name)
		}
		if body := op.node["requestBody"]; body != nil {
			if d.objects(t, body, name+" takes", wantStrict) == 0 {
				t.Errorf("%s: no object found in its request; the walk is broken", name)
			}
		}
	}
}

// wantOpen says what of a schema would make a client refuse the answer of a later server.
func wantOpen(schema map[string]any) error {
	for _, word := range []string{"enum", "const", "maxProperties", "oneOf", "not"} {
		if schema[word] != nil {
			return fmt.Errorf("%s is final; name the known values in %s", word, openEnum)
		}
	}
	for _, word := range []string{"additionalProperties", "unevaluatedProperties"} {
		if schema[word] == false {
			return fmt.Errorf("%s is false, so that no field can be added", word)
		}
	}
	return nil
}

// wantStrict refuses an object that takes fields which nobody knows.
func wantStrict(schema map[string]any) error {
	if schema["type"] == "object" && schema["additionalProperties"] != false {
		return fmt.Errorf("additionalProperties is not false, so that a misspelt field is taken")
	}
	return nil
}

// objects judges every schema below a node, through references, and returns how many of them are
// objects. Examples are no schemas.
func (d *described) objects(
	t *testing.T, node any, where string, judge func(map[string]any) error,
) (found int) {
	t.Helper()
	switch node := d.resolve(t, node).(type) {
	case []any:
		for i, child := range node {
			found += d.objects(t, child, fmt.Sprintf("%s[%d]", where, i), judge)
		}
	case map[string]any:
		if err := judge(node); err != nil {
			t.Errorf("%s: %v", where, err)
		}
		if node["type"] == "object" {
			found++
		}
		for key, child := range node {
			if key != "example" && key != "examples" {
				found += d.objects(t, child, where+" "+key, judge)
			}
		}
	}
	return found
}
