package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestKcatPassesHeadersOn produces a line twice with one message ID, consumes it, and produces each
// of its words with the consumed headers. With every codec, the second line must be dropped as a
// duplicate and no word may be.
func TestKcatPassesHeadersOn(t *testing.T) {
	harness.Parallel(t)
	for _, codec := range codecs {
		t.Run(codec.name, func(t *testing.T) {
			harness.Parallel(t)
			addr := sharedAddr(t)
			words := createTopic(t, addr, 1)
			lines := words + "-lines" // auto-created on first use
			for range 2 {
				harness.Kcat(t, addr, "to be or not to\n", "-P", "-t", lines, "-H", headerMessageID+"=upload-7")
			}
			read := func(topic, format string) string {
				return harness.Kcat(t, addr, "", "-C", "-t", topic, "-e", "-q", "-f", format).Stdout
			}
			line, headers, _ := strings.Cut(strings.TrimSpace(read(lines, "%s\t%h\n")), "\t")
			args := []string{"-P", "-t", words, "-z", codec.name}
			for h := range strings.SplitSeq(headers, ",") {
				args = append(args, "-H", h)
			}
			harness.Kcat(t, addr, strings.ReplaceAll(line, " ", "\n")+"\n", args...)
			if got := read(words, "%s "); got != "to be or not to " {
				t.Errorf("the words are %q; the line had the headers %q", got, headers)
			}
		})
	}
}

// TestNewMessageIDOnACopyIsDeduplicated consumes a record and produces it again with a new message
// ID, which either replaces the old header or follows it. A repeat with the new ID must be dropped.
func TestNewMessageIDOnACopyIsDeduplicated(t *testing.T) {
	harness.Parallel(t)
	addr := sharedAddr(t)
	to := createTopic(t, addr, 1)
	from := to + "-from" // auto-created on first use
	harness.Kcat(t, addr, "v\n", "-P", "-t", from, "-H", headerMessageID+"=first")
	cl := newClient(t, addr)
	send := func(want int64, headers []kgo.RecordHeader) {
		t.Helper()
		r := &kgo.Record{Topic: to, Value: []byte("v"), Headers: headers}
		if err := cl.ProduceSync(testContext(t), r).FirstErr(); err != nil || r.Offset != want {
			t.Fatalf("a record with %v has offset %d, want %d: %v", headers, r.Offset, want, err)
		}
	}
	read := consume(t, addr, from, 1)[0].Headers
	next := int64(0)
	for i, change := range []func(id kgo.RecordHeader) []kgo.RecordHeader{
		func(id kgo.RecordHeader) []kgo.RecordHeader { return append([]kgo.RecordHeader{id}, read[1:]...) },
		func(id kgo.RecordHeader) []kgo.RecordHeader { return append(read[:2:2], id) },
	} {
		own := change(controlHeader(headerMessageID, fmt.Sprint("own-", i)))
		send(next, own)
		send(-1, own)
		next++
	}
	send(next, read)
	send(next+1, read)
}
