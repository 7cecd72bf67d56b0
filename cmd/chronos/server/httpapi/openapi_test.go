package httpapi

import (
	"bytes"
	"encoding/json"
	"slices"
	"sort"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
)

// openEnum is the keyword that lists the known values of a string that may gain more values later.
const openEnum = "x-extensible-enum"

// apiSpec is the parsed openapi.yaml.
type apiSpec struct {
	root    map[string]any
	schemas *jsonschema.Compiler // compiles the strict schemas; see makeStrict
}

func loadSpec(t *testing.T) *apiSpec {
	t.Helper()
	d := &apiSpec{root: parseSpec(t), schemas: jsonschema.NewCompiler()}
	d.schemas.DefaultDraft(jsonschema.Draft2020)
	if err := d.schemas.AddResource("file:///openapi.yaml", makeStrict(parseSpec(t))); err != nil {
		t.Fatal(err)
	}
	return d
}

func parseSpec(t *testing.T) map[string]any {
	t.Helper()
	var tree any
	if err := yaml.Unmarshal(openAPISpec, &tree); err != nil {
		t.Fatal(err)
	}
	// Convert through JSON, so that numbers have the type that the validator expects.
	text, err := json.Marshal(tree)
	if err != nil {
		t.Fatal(err)
	}
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return doc.(map[string]any)
}

// makeStrict changes the schemas to allow only documented fields and values. Clients must tolerate
// additions by newer servers, but everything that this server sends must be documented.
func makeStrict(node any) any {
	switch node := node.(type) {
	case []any:
		for _, child := range node {
			makeStrict(child)
		}
	case map[string]any:
		if node["type"] == "object" && node["properties"] != nil && asMap(node["additionalProperties"]) == nil {
			node["additionalProperties"] = false
		}
		if known, ok := node[openEnum]; ok {
			node["enum"] = known
		}
		for _, child := range node {
			makeStrict(child)
		}
	}
	return node
}

// at follows a path of keys. It returns nil if the path does not exist.
func at(node any, keys ...string) any {
	for _, key := range keys {
		m, _ := node.(map[string]any)
		node = m[key]
	}
	return node
}

// resolve follows a $ref.
func (d *apiSpec) resolve(t *testing.T, node any) any {
	t.Helper()
	ref, ok := at(node, "$ref").(string)
	if !ok {
		return node
	}
	found := at(d.root, strings.Split(strings.TrimPrefix(ref, "#/"), "/")...)
	if found == nil {
		t.Fatalf("unresolved reference %s", ref)
	}
	return found
}

// schema compiles the schema at a path of keys.
func (d *apiSpec) schema(t *testing.T, keys ...string) *jsonschema.Schema {
	t.Helper()
	for i, key := range keys {
		keys[i] = strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D").Replace(key)
	}
	compiled, err := d.schemas.Compile("file:///openapi.yaml#/" + strings.Join(keys, "/"))
	if err != nil {
		t.Fatalf("schema %v: %v", keys, err)
	}
	return compiled
}

// check validates JSON against the schema of a component.
func (d *apiSpec) check(t *testing.T, component string, text []byte) {
	t.Helper()
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err == nil {
		err = d.schema(t, "components", "schemas", component).Validate(value)
	}
	if err != nil {
		t.Errorf("%s is not a valid %s: %v", text, component, err)
	}
}

// operation is one method of one path in openapi.yaml.
type operation struct {
	path, method string
	node         map[string]any
	shared       any // parameters of the path
}

func (d *apiSpec) operations() (all []operation) {
	for path, item := range d.root["paths"].(map[string]any) {
		for method, node := range item.(map[string]any) {
			if method == "parameters" {
				continue
			}
			all = append(all, operation{
				path, strings.ToUpper(method), node.(map[string]any), at(item, "parameters"),
			})
		}
	}
	return all
}

// TestSpecListsRoutes checks that openapi.yaml and the route table have the same routes and
// parameters.
func TestSpecListsRoutes(t *testing.T) {
	d := loadSpec(t)
	line := func(method, path string, query, inPath []string, body bool) string {
		sort.Strings(query)
		text, _ := json.Marshal([]any{method, path, append([]string{}, query...), inPath, body})
		return string(text)
	}
	var served, documented []string
	for _, r := range routes {
		var inPath []string
		for part := range strings.SplitSeq(r.path, "/") {
			if name, ok := strings.CutPrefix(part, "{"); ok {
				inPath = append(inPath, strings.TrimSuffix(name, "}"))
			}
		}
		served = append(served, line(r.method, r.path, slices.Clone(r.query), inPath, r.body))
	}
	for _, op := range d.operations() {
		var query, inPath []string
		for _, list := range []any{op.shared, op.node["parameters"]} {
			all, _ := list.([]any)
			for _, p := range all {
				p = d.resolve(t, p)
				if at(p, "in") == "path" {
					inPath = append(inPath, at(p, "name").(string))
				} else if at(p, "in") == "query" {
					query = append(query, at(p, "name").(string))
				}
			}
		}
		documented = append(documented, line(op.method, op.path, query, inPath, op.node["requestBody"] != nil))
	}
	for _, l := range served {
		if !slices.Contains(documented, l) {
			t.Errorf("served, but not described: %s", l)
		}
	}
	for _, l := range documented {
		if !slices.Contains(served, l) {
			t.Errorf("described, but not served: %s", l)
		}
	}
}

// TestSpecExamplesAreValid validates each example against its schema.
func TestSpecExamplesAreValid(t *testing.T) {
	d := loadSpec(t)
	checked := 0
	var walk func(node any, keys []string)
	walk = func(node any, keys []string) {
		switch node := node.(type) {
		case []any:
			return // lists contain no schemas with examples
		case map[string]any:
			if node["schema"] != nil && len(keys) > 0 && keys[len(keys)-1] != "parameters" {
				examples := []any{node["example"]}
				for _, named := range asMap(node["examples"]) {
					examples = append(examples, at(named, "value"))
				}
				for _, example := range examples {
					if example == nil {
						continue
					}
					checked++
					schema := d.schema(t, append(slices.Clone(keys), "schema")...)
					if err := schema.Validate(example); err != nil {
						t.Errorf("%v: %v", keys, err)
					}
				}
			}
			for key, child := range node {
				walk(child, append(slices.Clone(keys), key))
			}
		}
	}
	walk(d.root, nil)
	if checked < 10 {
		t.Errorf("only %d examples found; the walk is broken", checked)
	}
}

func asMap(node any) map[string]any {
	m, _ := node.(map[string]any)
	return m
}

// TestSpecListsProblems checks that openapi.yaml lists exactly the types in problemKinds.
func TestSpecListsProblems(t *testing.T) {
	d := loadSpec(t)
	var documented, known []string
	for _, v := range at(d.root, "components", "schemas", "Problem", "properties", "type", openEnum).([]any) {
		documented = append(documented, v.(string))
	}
	for _, k := range problemKinds {
		known = append(known, problemTypePrefix+k.name)
	}
	if !slices.Equal(documented, known) {
		t.Errorf("described %v\nknown %v", documented, known)
	}
}

// TestSpecReferences checks that references resolve and that every component is used.
func TestSpecReferences(t *testing.T) {
	d := loadSpec(t)
	for _, kind := range []string{"parameters", "responses", "schemas"} {
		for name := range asMap(at(d.root, "components", kind)) {
			if !bytes.Contains(openAPISpec, []byte(`"#/components/`+kind+"/"+name+`"`)) {
				t.Errorf("nothing refers to %s %s", kind, name)
			}
		}
	}
	for _, schema := range []string{
		"Page", "Counts", "Histogram", "Order", "Many", "Topic", "Clock", "Problem", "MoveMany",
	} {
		d.schema(t, "components", "schemas", schema)
	}
}

// CheckSchema validates JSON against a schema in openapi.yaml.
func CheckSchema(t *testing.T, component string, text []byte) {
	t.Helper()
	sharedSpec.Lock()
	defer sharedSpec.Unlock()
	if sharedSpec.apiSpec == nil {
		sharedSpec.apiSpec = loadSpec(t)
	}
	sharedSpec.check(t, component, text)
}

// sharedSpec is loaded once, because hundreds of responses are checked against it.
var sharedSpec struct {
	sync.Mutex
	*apiSpec
}

var problemKinds = []problemKind{
	kindInvalid, kindForbidden, kindUnknownPath, kindNotPending, kindUnknown, kindMethod,
	kindTooLarge, kindMediaType, kindBusy, kindUnavailable, kindTimedOut, kindInternal,
	kindUnknownJob, kindJobState, kindUnknownRecord, kindUnknownUser,
	kindUnknownGroup, kindHasMembers, kindRefused, kindUnauthenticated, kindThrottled,
	kindUnknownBroker, kindCutGone, kindDiverged,
	kindLockLost, kindInvalidReceipt, kindForeignReceipt, kindStale, kindUnknownRun,
}
