package worker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestReason(t *testing.T) {
	for output, want := range map[string]string{
		"": "exit status 1", " \n": "exit status 1", "a\nb\n": "exit status 1: a\nb", "\xff": "exit status 1: \ufffd",
	} {
		r := Result{Summary: "exit status 1"}
		fmt.Fprint(&r.Output, output)
		if r.reason() != want {
			t.Errorf("%q gives %q, want %q", output, r.reason(), want)
		}
	}
}

func TestReasonKeepsBothEndsOfAnyOutput(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	for range 500 {
		r := Result{Summary: "failed"}
		fmt.Fprint(&r.Output, "\nthe start")
		for range rng.IntN(8) {
			fmt.Fprint(&r.Output, strings.Repeat([]string{"x", "é", "😀", "\xff."}[rng.IntN(4)], rng.IntN(1500)))
		}
		fmt.Fprint(&r.Output, "the end\n")
		if got := r.reason(); len(got) > ledger.FailureBytesMax || len(r.Output.kept) > ledger.FailureBytesMax ||
			len(r.Output.first) > ledger.FailureBytesMax ||
			!utf8.ValidString(got) || !strings.HasPrefix(got, "failed: the start") || !strings.HasSuffix(got, "the end") {
			t.Fatalf("the reason has %d bytes: %q", len(got), got)
		}
	}
}

func TestFields(t *testing.T) {
	rules := HeaderRules{
		Separator: '_', FieldsMax: 3, BytesMax: 20,
		Encode: func(name string, value []byte) Field { return Field{"X" + name, string(value)} },
	}
	for _, c := range []struct {
		headers string
		want    []Field
		omitted int
	}{
		{"a-b=1 A.B=2 é$=", []Field{{"X___", ""}, {"XA_B", "2"}}, 0},
		{"=1", nil, 1},
		{"a=1 b=2 c=3 d=4", []Field{{"XD", "4"}, {"XC", "3"}, {"XB", "2"}}, 1},
		{"a=old b=2 a=nineteen-characters", []Field{{"XB", "2"}}, 1},
		{"a=1 b=0123456789 c=0123456789", []Field{{"XC", "0123456789"}, {"XA", "1"}}, 1},
	} {
		var headers []kgo.RecordHeader
		for pair := range strings.FieldsSeq(c.headers) {
			name, value, _ := strings.Cut(pair, "=")
			headers = append(headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		if got, omitted := rules.Fields(headers); !slices.Equal(got, c.want) || omitted != c.omitted {
			t.Errorf("%s gives %q and omits %d", c.headers, got, omitted)
		}
	}
}
