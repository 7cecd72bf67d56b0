package staging

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
)

// TestDigestsNeverChange spells out the bytes that the digests of a declaration cover.
func TestDigestsNeverChange(t *testing.T) {
	digest := func(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }
	all := []batch.Control{
		{Every: time.Hour, Count: 3, HasUntil: true, Until: testNow},
		{Cron: []byte(strings.Repeat("1,", 100)), Tz: []byte("Europe/Zürich")},
	}
	for c := range 256 {
		all = append(all, batch.Control{Cron: []byte{'*', byte(c)}})
	}
	rec := batch.Record{Value: []byte("value"), Headers: batch.RawHeaders{Count: 1, Bytes: []byte{2, 'h', 0}}}
	for _, c := range all {
		rule := fmt.Sprintf("%d %q %q %d %t %d", c.Every, c.Cron, c.Tz, c.Count, c.HasUntil, c.Until)
		d, err := declarationOf(rec, &c, "")
		if err != nil || d.Rule != digest(rule) || d.Content != digest("true 0 false 5 valuefalse 1 hfalse 0 ") {
			t.Errorf("%s: %+v, %v", rule, d, err)
		}
	}
}
