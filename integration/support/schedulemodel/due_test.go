package schedulemodel

import (
	"errors"
	"strings"
	"testing"
)

// A comma separates batches. "now" is due at once, "later" is not, "x" cancels, and "|" is a pause.
// The verdict is about the first record, if nothing is delivered before the last batch.
func TestVerdictsOnARecordWithASuccessor(t *testing.T) {
	for sent, want := range map[string]string{
		"now now":          "required",
		"now, now":         "required",
		"now later":        "required",
		"now, later":       "lost",
		"now now, x":       "lost",
		"now now, |, x":    "required",
		"now, |, now":      "either",
		"now, now, |, now": "either",
		"now, x":           "forbidden",
		"now now x":        "forbidden",
		"now, now x":       "forbidden",
		"| now now":        "forbidden",
		"now, | now":       "forbidden",
		"later now":        "forbidden",
		"later, now":       "forbidden",
	} {
		k := NewModel()
		for words := range strings.SplitSeq(sent, ",") {
			b, m := &Batch{}, Moment{NowMs: 1000, Paused: strings.Contains(words, "|")}
			for word := range strings.FieldsSeq(strings.ReplaceAll(words, "|", "")) {
				r := map[string]Record{"now": {ID: "a"}, "later": {ID: "a", DueMs: 9000}, "x": {Cancel: "a"}}[word]
				b.Records = append(b.Records, &r)
			}
			if err := k.Append(b, m); err != nil {
				t.Fatal(err)
			}
		}
		first := k.log[0].Records[0]
		_, err := first.check(&Delivery{StampMs: 1000}, Moment{NowMs: 1000}, 0, 1000)
		isForbidden := errors.Is(err, ErrCancelled)
		k.log[0].Records, k.log = k.log[0].Records[:1], k.log[:1]
		isRequired := k.Idle(Moment{NowMs: 1000}) != nil
		got := map[[2]bool]string{
			{true, false}: "required", {true, true}: "lost", {false, true}: "forbidden", {}: "either",
		}[[2]bool{isRequired, isForbidden}]
		if got != want {
			t.Errorf("%s: the verdict is %s, want %s", sent, got, want)
		}
	}
}
