package appclients

import (
	"encoding/json"
	"flag"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var (
	valueSeed  = flag.Int("appclients.seed", 1, "the seed of the generated values")
	valueCount = flag.Int("appclients.values", 300, "how many values each pair of languages passes")
)

// The programs testdata/values.* have two commands, which print a valueLine for each value:
//
//	add SEED COUNT    generates values, some with an unfit part, and adds each with its number as its ID
//	echo              drains the queue, and reads each job's data
var valuePrograms = []subject{
	{name: "node", client: Node, driver: "testdata/values.mjs"},
	{name: "python", client: Python, driver: "testdata/values.py"},
}

type valueLine struct {
	ID string
	// Value is a shape, which does not rely on the JSON of numbers and strings. A number is "#" and its
	// digits. A string, also as a key, is "s" and its code points in hex, joined by dots.
	Value any
	Field string // a key on the path to the unfit part
	Error string // why add has refused the value, or why the handler cannot read it
}

// TestValues requires that a handler gets the value that was added, or that a call fails and says why.
func TestValues(t *testing.T) {
	for _, from := range valuePrograms {
		for _, to := range valuePrograms {
			t.Run(from.name+" to "+to.name, func(t *testing.T) {
				harness.Parallel(t)
				t.Logf("-appclients.seed %d", *valueSeed)
				s := newStage(t, from, false)
				s.create(waitMax)
				added := s.valueLines("add", strconv.Itoa(*valueSeed), strconv.Itoa(*valueCount))
				s.client, s.driver = to.client, to.driver
				got, equal := s.valueLines("echo"), 0
				for id, sent := range added {
					echo, hasArrived := got[id]
					switch {
					case sent.Field != "" || sent.Error != "":
						if hasArrived || sent.Field == "" || !strings.Contains(sent.Error, sent.Field) {
							t.Errorf("want a refusal of only an unfit value, which names it: %+v, %+v", sent, echo)
						}
					case echo.Error != "" && from.client != Node && to.client == Node && hasLongInteger(sent.Value):
					case !hasArrived || echo.Error != "" || !isSameShape(sent.Value, echo.Value):
						t.Errorf("%+v has arrived as %+v", sent, echo)
					default:
						equal++
					}
				}
				if len(added) != *valueCount || equal < *valueCount/2 {
					t.Errorf("of %d values, %d were generated and %d have arrived", *valueCount, len(added), equal)
				}
			})
		}
	}
}

func (s *stage) valueLines(args ...string) map[string]valueLine {
	s.t.Helper()
	out, stderr, err := s.try(nil, args...)
	if err != nil {
		s.t.Fatalf("%s %q: %v\n%s", s.driver, args, err, stderr)
	}
	lines := map[string]valueLine{}
	for text := range strings.Lines(out) {
		var line valueLine
		s.must(json.Unmarshal([]byte(text), &line))
		lines[line.ID] = line
	}
	return lines
}

func isSameShape(a, b any) bool {
	switch a := a.(type) {
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, isSameShape)
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, isSameShape)
	}
	if x, y := numberOf(a), numberOf(b); x != nil && y != nil {
		return x.Cmp(y) == 0
	}
	return a == b
}

// numberOf returns nil for the shape of anything else.
func numberOf(shape any) *big.Rat {
	text, _ := shape.(string)
	digits, isNumber := strings.CutPrefix(text, "#")
	if !isNumber {
		return nil
	}
	number, _ := new(big.Rat).SetString(digits)
	return number
}

// hasLongInteger reports whether a shape has an integer, not a float, that JavaScript may be unable to hold.
func hasLongInteger(shape any) bool {
	switch shape := shape.(type) {
	case []any:
		return slices.ContainsFunc(shape, hasLongInteger)
	case map[string]any:
		return hasLongInteger(slices.Collect(maps.Values(shape)))
	case string:
		digits, isNumber := strings.CutPrefix(shape, "#")
		integer, isInteger := new(big.Int).SetString(digits, 10)
		return isNumber && isInteger && integer.CmpAbs(big.NewInt(1<<53)) > 0
	}
	return false
}
