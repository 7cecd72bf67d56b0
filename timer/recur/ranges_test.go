package recur

import (
	"reflect"
	"strings"
	"testing"
)

func TestRangesBeyondAFieldEqualTheirLists(t *testing.T) {
	for text, list := range map[string]string{
		"0 25-7/3,12 * * *": "0 1,4,7,12 * * *",
		"0 0 26-0/2,L * *":  "0 0 26,28,30,L * *",
		"0 0 1 13-feb *":    "0 0 1 1,2 *",
		"0 0 1 NOV-0 *":     "0 0 1 11,12 *",
		"0 0 1 20-FEB,5 *":  "0 0 1 5 *",
		"0 0 * * 9/2":       "0 0 * * 0,1,3,5",

		"0 0 " + strings.Repeat("1-0,", 247) + "1 * *": "0 0 1-31 * *",
	} {
		if got, want := parse(t, text, ""), parse(t, list, ""); !reflect.DeepEqual(got, want) {
			t.Errorf("%.40q is %+v, want %+v", text, got, want)
		}
	}
}

func TestInvalidRangesBeyondAField(t *testing.T) {
	for _, text := range []string{
		"0 24-24 * * *", "0 0 0-0 * *", "0 24-6/7 * * *", "0 40-6/0 * * *", "0 31-6/2 * * *", "0 0 1 13-XYZ *",
	} {
		if _, err := Parse(text, ""); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
