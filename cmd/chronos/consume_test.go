package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/clock"
)

// TestProduceAndConsume sends lines and files, and reads them back in several ways.
func TestProduceAndConsume(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--num-partitions", "2")
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	produce := func(in string, line ...string) error {
		cmd := commands.NewProduce(clock.NewManual(receiptTime))
		cmd.SetIn(strings.NewReader(in))
		return s.Run(cmd, line...)
	}
	consume := func(line ...string) error { return s.Run(commands.NewConsume(s.Clock), line...) }
	for _, c := range []struct {
		in   string
		line []string
	}{
		{"one\ntwo\r\nthree", []string{"orders", "-p", "0", "-k", "a"}},
		{"k:four\n:five\n", []string{"orders", "-p", "1", "-K", ":", "-H", "x=y", "-z", "zstd"}},
		{"", []string{"orders", "testdata/value.txt", "-p", "1", "-o", "json"}},
		{"\n", []string{"orders", "-p", "0", "-Z"}},
		{"later\n", []string{"orders", "-p", "0", "--in", "1h"}},
	} {
		if err := produce(c.in, c.line...); err != nil {
			t.Errorf("%v: %v", c.line, err)
		}
	}
	for _, line := range [][]string{
		{"orders", "--until", "end", "-f", `%p %o %k=%s\n`, "-p", "0"},
		{"orders", "--until", "end", "-f", `%p %o %k=%s %h\n`, "-p", "1"},
		{"orders", "--until", "end", "-f", `%s\n`, "-n", "2", "-p", "0"},
		{"orders", "--until", "2", "--from", "1", "-p", "0"},
		{"orders", "--until", "end", "--from", "-1", "-p", "0", "-f", `%o %S\n`},
		{"orders", "--from", "2001-01-01T00:00:00Z", "--until", "2001-01-02T00:00:00Z"},
		{"orders", "--until", "end", "--committed", "-p", "1", "-f", "%o\n"},
	} {
		if err := consume(line...); err != nil {
			t.Errorf("%v: %v", line, err)
		}
	}
	for _, line := range [][]string{
		{}, {"nothing"}, {"orders", "--from", "tomorrow"}, {"orders", "-f", "%y"}, {"orders", "-p", "7"},
	} {
		if err := consume(line...); err == nil {
			t.Errorf("consume %v succeeded, want an error", line)
		}
	}
	for _, line := range [][]string{
		{},
		{"orders", "--in", "soon"},
		{"orders", "--in", "1h", "--at", "5"},
		{"orders", "-z", "brotli"},
		{"orders", "-k", "a", "-K", ":"},
		{"orders", "-K", "|"},
		{"orders", "-H", "x"},
		{"orders", "no-such-file"},
		{"orders", "-p", "9"},
	} {
		if err := produce("x\n", line...); err == nil {
			t.Errorf("produce %v succeeded, want an error", line)
		}
	}
	// The due time in a receipt comes from the server's real clock.
	text := regexp.MustCompile(`, due \S+Z `).ReplaceAllString(s.Text.String(), ", due TIME ")
	s.Text.Reset()
	s.Text.WriteString(text)
	s.Golden("consume.txt")
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the server exits with %d", code)
	}
}

// TestProduceMoreThanABatch checks that a backlog of lines is split into batches that fit the
// default size limit, and that a large file can be sent to a topic with a higher limit.
func TestProduceMoreThanABatch(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	file := filepath.Join(t.TempDir(), "large")
	text := strings.Repeat(strings.Repeat("x", 999)+"\n", 3500)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	create := []string{"create", "large", "--config", "max.message.bytes=4000000"}
	if err := s.Run(commands.NewTopic(s.Clock), create...); err != nil {
		t.Fatal(err)
	}
	for _, line := range [][]string{{"lines", "-l", file}, {"large", file}} {
		if err := s.Run(commands.NewProduce(s.Clock), line...); err != nil {
			t.Errorf("produce %v: %v", line, err)
		}
	}
	if code, _ := r.stop(t, syscall.SIGTERM); code != 0 {
		t.Errorf("the server exits with %d", code)
	}
}

// TestRejectedLineIsNotStored checks that produce does not store a rejected record while it tries
// to obtain the server's error message.
func TestRejectedLineIsNotStored(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--topic-defaults", "max.decompressed.message.bytes=1000")
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	cmd := commands.NewProduce(s.Clock)
	cmd.SetIn(strings.NewReader(strings.Repeat("x", 5000)))
	if s.Run(cmd, "orders", "-z", "zstd") == nil {
		t.Fatal("the line was accepted, want an error")
	}
	ends, err := kadm.NewClient(groupClient(t, r.kafka)).ListEndOffsets(t.Context(), "orders")
	if end, found := ends.Lookup("orders", 0); err != nil || !found || end.Offset != 0 {
		t.Errorf("the topic ends at %+v (%v), want it empty", end, err)
	}
}

// produceText runs chronos produce with in as its standard input.
func produceText(s *commandtest.Transcript, in string, line ...string) error {
	cmd := commands.NewProduce(s.Clock)
	cmd.SetIn(strings.NewReader(in))
	return s.Run(cmd, line...)
}

// TestInputIsNotIgnored checks that a flag that cannot be honored causes an error that gives the
// reason.
func TestInputIsNotIgnored(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--num-partitions", "2")
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	if err := produceText(s, "one\ntwo\n", "orders", "-p", "0"); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"orders --until 3":                               "beyond the end, offset 2",
		"orders --until 2200-01-01T00:00:00Z":            "in the future",
		"orders --until end --from 2200-01-01T00:00:00Z": "in the future",
		"orders --until end --from 1767225600":           "milliseconds: 1767225600000",
		"orders --until end -p 0,7":                      "no partition [7]",
	} {
		wantWords(t, s.Run(commands.NewConsume(s.Clock), strings.Fields(line)...), want)
	}
	if err := s.Run(commands.NewConsume(s.Clock), "orders", "--until", "2"); err != nil {
		t.Errorf("an offset that one of two partitions has reached: %v", err)
	}
	wantWords(t, produceText(s, "", "orders", "-K", ":", "testdata/value.txt"), "add --lines")
}
