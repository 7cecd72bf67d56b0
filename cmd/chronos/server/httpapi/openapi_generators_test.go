package httpapi

import (
	"errors"
	"fmt"
	"slices"
	"testing"
)

// TestSpecSuitsGenerators checks the rules without which OpenAPI Generator writes broken clients.
// The package integration/generated runs such clients.
func TestSpecSuitsGenerators(t *testing.T) {
	d := loadSpec(t)
	if servers := fmt.Sprint(d.root["servers"]); servers != "[map[url:/]]" {
		t.Errorf("servers is %s; only a relative URL fits every port and proxy", servers)
	}
	schemas := asMap(at(d.root, "components", "schemas"))
	for name := range schemas {
		if schemas["New"+name] != nil {
			t.Errorf("rename the schema New%s, which is the constructor of %[1]s in Go", name)
		}
	}
	for _, op := range d.operations() {
		name := op.method + " " + op.path
		tags, _ := op.node["tags"].([]any)
		isItsTag := func(tag any) bool { return at(tag, "name") == tags[0] }
		if len(tags) != 1 || !slices.ContainsFunc(d.root["tags"].([]any), isItsTag) {
			t.Errorf("%s: give it one of the document's tags, which selects its class", name)
		}
		d.objects(t, []any{op.shared, op.node}, name, wantWideNumbers)
		d.objects(t, []any{op.shared, op.node["parameters"]}, name, wantOneType)
		d.objects(t, op.node["requestBody"], name, wantPlainRequest)
	}
}

func wantWideNumbers(schema map[string]any) error {
	formats := map[string]string{
		"integer": "int64", "[integer null]": "int64", "number": "double", "[number null]": "double",
	}
	if want, ok := formats[fmt.Sprint(schema["type"])]; ok && schema["format"] != want {
		return fmt.Errorf("add format: %s, because a generated field has 32 bits without it", want)
	}
	return nil
}

func wantOneType(schema map[string]any) error {
	if _, isList := schema["type"].([]any); isList || schema["oneOf"] != nil {
		return errors.New("generated clients cannot put a choice of types into a URL; use a string")
	}
	return nil
}

func wantPlainRequest(schema map[string]any) error {
	switch {
	case schema["default"] != nil:
		return errors.New("generated clients send a default as if it were chosen; put it into the description")
	case schema["oneOf"] != nil && schema["properties"] != nil:
		return errors.New("generators lose the properties beside oneOf; put the rule into the description")
	}
	return nil
}
