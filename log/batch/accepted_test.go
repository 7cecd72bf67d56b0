package batch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/compression"
)

// messageIDBatch builds a batch of records that have these headers, written as name=value; id stands
// for chronos-message-id and accepted for the header beside it.
func messageIDBatch(t *testing.T, codec compression.Codec, records ...[]string) Batch {
	t.Helper()
	b := NewBuilder(BuilderOptions{Codec: codec, BaseTimestamp: 1_767_225_600_000}.NoProducer())
	for i, texts := range records {
		f := RecordFields{TimestampMs: 1_767_225_600_000 + UnixMs(i), Value: fmt.Append(nil, "value ", i)}
		for _, text := range texts {
			name, value, _ := strings.Cut(text, "=")
			switch name {
			case "id":
				name = HeaderMessageID
			case "accepted":
				name = HeaderMessageAccepted
			}
			f.Headers = append(f.Headers, Header{Key: name, Value: []byte(value)})
		}
		if err := b.Append(f); err != nil {
			t.Fatal(err)
		}
	}
	out, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// messageHeaders returns the headers of a record as messageIDBatch takes them.
func messageHeaders(t *testing.T, r Record) (texts []string) {
	t.Helper()
	err := r.EachHeader(func(key, value []byte) bool {
		name := strings.TrimPrefix(string(key), "chronos-message-")
		texts = append(texts, name+"="+string(value))
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

func mustAccept(t *testing.T, b Batch) []Record {
	t.Helper()
	out, _, err := AcceptMessageIDs(b, AcceptOptions{Codec: b.Codec(), InflateLimit: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	records, err := readAll(out, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	return records
}

// Digests are stored on disk, so these values for "a" and "b" must not change.
const digestOfA, digestOfB = "nceomepbkjim", "hiefckkbbkpd"

// TestMessageIDCountsOnce covers the ways in which applications forward the headers of a consumed
// record. It checks which ID is used for deduplication, and which headers the next consumer sees.
func TestMessageIDCountsOnce(t *testing.T) {
	a, b := "accepted="+digestOfA, "accepted="+digestOfB
	both := "accepted=" + digestOfA + digestOfB
	for _, c := range []struct {
		name   string
		sent   string
		counts string
		shown  string
	}{
		{"an original", "x=1 id=a", "a", "x=1 id=a " + a},
		{"no id", "x=1", "", "x=1"},
		{"a copy", "x=1 id=a " + a, "", "x=1 id=a " + a},
		{"a copy with its headers sorted", a + " id=a x=1", "", a + " id=a x=1"},
		{"a copy with each header twice", "id=a " + a + " id=a " + a, "", "id=a " + a + " id=a " + a},
		{"quotes around all values", `id="a" accepted="` + digestOfA + `"`, "", `id="a" accepted="` + digestOfA + `"`},
		{"another spelling", "id=a Chronos_Message.Accepted=" + digestOfA, "", "id=a Chronos_Message.Accepted=" + digestOfA},
		{"another id in the place of the first", "id=b x=1 " + a, "b", "id=b x=1 " + b},
		{"another id behind the first", "id=a " + a + " id=b", "b", "id=a id=b " + both},
		{"another id before the first", "id=b id=a " + a, "b", "id=b id=a " + both},
		{"a copy of that", "id=a id=b " + both, "", "id=a id=b " + both},
		{"that, and the first id again", "id=a " + b, "a", "id=a " + a},
		{"the accepted header alone", a, "", a},
		{"an accepted header that says nothing", "id=a accepted=", "a", "id=a " + a},
		{"one that is cut short", "id=a accepted=" + digestOfA[:11], "a", "id=a " + a},
	} {
		for _, codec := range []compression.Codec{compression.None, compression.Zstd} {
			t.Run(c.name+", "+codec.String(), func(t *testing.T) {
				sent := messageIDBatch(t, codec, strings.Fields(c.sent))
				records, err := readAll(sent, 1<<20)
				if err != nil {
					t.Fatal(err)
				}
				control, present, err := ParseControl(records[0], ControlNames{})
				if err != nil || string(control.MessageID) != c.counts || present != (c.counts != "") {
					t.Errorf("message ID = %q, present = %v: %v", control.MessageID, present, err)
				}
				if sum, err := walk(sent, 1<<20); err != nil || sum.MessageIDs != min(len(c.counts), 1) ||
					sum.Control != sum.MessageIDs {
					t.Errorf("the walk finds %+v, %v", sum, err)
				}
				shown := mustAccept(t, sent)[0]
				if got := strings.Join(messageHeaders(t, shown), " "); got != c.shown {
					t.Errorf("consumers see %s\nwant %s", got, c.shown)
				}
				if got := messageIDOf(t, shown); got != c.counts {
					t.Errorf("message ID of the stored record = %q", got)
				}
				shown.Attributes = 0 // Consumers do not forward record attributes.
				if got := messageIDOf(t, shown); got != "" {
					t.Errorf("a copy counts as %q", got)
				}
			})
		}
	}
}

// TestTwoOwnMessageIDsAreRejected checks that an ambiguous message ID is an error.
func TestTwoOwnMessageIDsAreRejected(t *testing.T) {
	for _, headers := range []string{"id=b id=c", "id=b id=a accepted=" + digestOfA + " id=b"} {
		records, err := readAll(messageIDBatch(t, compression.None, strings.Fields(headers)), 0)
		if err != nil {
			t.Fatal(err)
		}
		_, _, err = ParseControl(records[0], ControlNames{})
		if refused := (*ControlError)(nil); !errors.As(err, &refused) || !strings.Contains(refused.Reason, "twice") {
			t.Errorf("%s: %v", headers, err)
		}
	}
}

// TestTooManyDigests checks that exceeding digestsMax disables deduplication, so no record is
// dropped.
func TestTooManyDigests(t *testing.T) {
	for count, want := range map[int]string{digestsMax: "new", digestsMax + 1: ""} {
		var value []byte
		for i := range count {
			value = digestOf(fmt.Append(nil, i)).append(value)
		}
		sent := messageIDBatch(t, compression.None, []string{"id=new", "accepted=" + string(value)})
		if got := messageIDOf(t, mustAccept(t, sent)[0]); got != want {
			t.Errorf("with %d other digests, message ID = %q", count, got)
		}
	}
}

// TestAcceptPreservesOtherFields checks that the records and the batch header are otherwise
// unchanged.
func TestAcceptPreservesOtherFields(t *testing.T) {
	seed := seeds.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		var texts [][]string
		for range 1 + rng.IntN(20) {
			headers := [][]string{{}, {"id=a"}, {"id=a", "accepted=" + digestOfA}, {"x=1", "id=b", "accepted=" + digestOfA}}
			texts = append(texts, headers[rng.IntN(len(headers))])
		}
		from, to := compression.Codec(rng.IntN(5)), compression.Codec(rng.IntN(5))
		sent := messageIDBatch(t, from, texts...)
		out, added, err := AcceptMessageIDs(sent, AcceptOptions{
			Codec: to, Attributes: AttrMessageIDs, InflateLimit: 1 << 20,
		})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if err := CheckStored(out); err != nil || out.Codec() != to || !out.HasMessageIDs() {
			t.Fatalf("seed %d: %v in %s, has message ids %v", seed, err, out.Codec(), out.HasMessageIDs())
		}
		if got, want := out[posLastOffsetDelta:HeaderBytes], sent[posLastOffsetDelta:HeaderBytes]; !slices.Equal(got, want) {
			t.Fatalf("seed %d: the header changed from %x to %x", seed, want, got)
		}
		before, _ := readAll(sent, 1<<20)
		after, err := readAll(out, 1<<20)
		if err != nil || len(after) != len(before) {
			t.Fatalf("seed %d: %d of %d records, %v", seed, len(after), len(before), err)
		}
		for i, r := range after {
			if string(r.Value) != string(before[i].Value) || r.TimestampDelta != before[i].TimestampDelta {
				t.Errorf("seed %d: record %d changed", seed, i)
			}
		}
		if grown := inflatedBytes(t, out) - inflatedBytes(t, sent); added != grown {
			t.Errorf("seed %d: %d bytes were added, not %d", seed, grown, added)
		}
	}
}

// messageIDOf returns the message ID by which r is deduplicated.
func messageIDOf(t *testing.T, r Record) string {
	t.Helper()
	control, _, err := ParseControl(r, ControlNames{})
	if err != nil {
		t.Fatal(err)
	}
	return string(control.MessageID)
}

func inflatedBytes(t *testing.T, b Batch) int {
	t.Helper()
	r, err := NewReader(b, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	return len(r.Records())
}
