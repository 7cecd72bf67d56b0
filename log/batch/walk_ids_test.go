package batch

import (
	"slices"
	"strings"
	"testing"
)

// TestListedIDsMatchParseControl puts every pair of headers between two ordinary records.
func TestListedIDsMatchParseControl(t *testing.T) {
	usual := []Header{{HeaderScheduleID, []byte("s")}, {HeaderMessageID, []byte("m")}}
	all := []Header{{"color", nil}, {"Chronos_Message_Accepted", digestOf([]byte("a")).append(nil)}}
	for _, name := range []string{HeaderScheduleID, HeaderMessageID, "CHRONOS_SCHEDULE_ID", "Chronos.Message.Id"} {
		all = append(all, Header{name, nil})
		for _, id := range []string{"", "a", `"\u0062"`, strings.Repeat("x", 255), strings.Repeat("x", 256)} {
			all = append(all, Header{name, []byte(id)})
		}
	}
	for i := range len(all) * len(all) {
		pair := []Header{all[i/len(all)], all[i%len(all)]}
		builder := NewBuilder(BuilderOptions{}.NoProducer())
		for _, headers := range [][]Header{usual, pair, usual} {
			if err := builder.Append(RecordFields{Headers: headers}); err != nil {
				t.Fatal(err)
			}
		}
		b, _ := builder.Build(nil)
		for _, names := range []ControlNames{{NoSchedules: true}, {NoMessageIDs: true}} {
			r, _ := NewReader(b, 0)
			if _, err := r.WalkIDs(names, 0); err != nil {
				t.Fatal(err)
			}
			var want []string
			for rec, ok, _ := r.Next(); ok; rec, ok, _ = r.Next() {
				c, present, err := ParseControl(rec, names)
				if err != nil {
					want = nil
					break
				}
				if present {
					want = append(want, string(c.ID)+string(c.MessageID))
				}
			}
			got := slices.Concat(r.ListedIDs())
			mayGiveUp := pair[0].Key == all[1].Key || pair[1].Key == all[1].Key
			if !slices.Equal(got, want) && (got != nil || !mayGiveUp) {
				t.Errorf("%q with %+v: the IDs are %q, want %q", pair, names, got, want)
			}
		}
	}
}
