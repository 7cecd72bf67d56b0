package commandtest

import (
	"bytes"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

var updateGolden = flag.Bool("golden.update", false,
	"rewrite the golden files; review the diff afterwards")

// Transcript runs commands against the server at Addr, and records each command line and its output
// in Text.
type Transcript struct {
	T          *testing.T
	Clock      clock.Clock
	Schedules  *apitest.Schedules
	Shares     *apitest.Shares
	Operations *apitest.Operations
	Addr       string
	Text       bytes.Buffer
}

// New returns a Transcript with a manual clock at a fixed date, and an in-memory HTTP API that has
// two topics and no pending records.
func New(t *testing.T) *Transcript {
	t.Helper()
	s := &Transcript{
		T: t, Clock: clock.NewManual(time.Date(2026, 11, 24, 17, 0, 0, 0, time.UTC)),
	}
	s.Schedules, s.Shares = apitest.New(s.Clock, "orders", "parcels"), apitest.NewShares()
	api := httpapi.New(httpapi.Options{Logger: zap.NewNop()})
	s.Operations = apitest.NewOperations()
	disk := &overview.Disk{TotalBytes: 100 << 30, FreeBytes: 25 << 30}
	overviews := &apitest.Overviews{
		Reports: []overview.Report{{Node: 1, Disk: disk}}, Unreachable: []int32{2},
	}
	api.Open(httpapi.Backends{
		Schedules: s.Schedules, Shares: s.Shares, Operations: s.Operations, Overviews: overviews,
	})
	server := httptest.NewServer(api)
	t.Cleanup(server.Close)
	s.Addr = strings.TrimPrefix(server.URL, "http://")
	return s
}

// Due returns the time d after the current time of s.Clock.
func (s *Transcript) Due(d time.Duration) timer.UnixMs { return clock.ToMs(s.Clock.Now()).Add(d) }

// Run executes root with the arguments in line. It adds the flag that points the command at s.Addr.
func (s *Transcript) Run(root *cobra.Command, line ...string) error {
	s.T.Helper()
	root.SilenceUsage, root.SilenceErrors = true, true
	root.SetFlagErrorFunc(usage.CommandFlagError)
	args := line
	switch root.Name() {
	case "clock", "cluster":
		args = append(slices.Clone(line), "--http", s.Addr)
	case "consume", "group", "produce", "topic", "txn":
		args = append(slices.Clone(line), "--bootstrap", s.Addr)
	}
	if len(line) > 0 && root.Name() == "schedule" && line[0] != "put" &&
		slices.Contains(usage.CommandNames(root), line[0]) {
		args = append([]string{line[0], "--http", s.Addr}, line[1:]...)
	}
	isQueue := root.Name() == "queue" || root.Name() == "run"
	if len(line) > 0 && isQueue && slices.Contains(usage.CommandNames(root), line[0]) {
		args = append([]string{line[0], "--bootstrap", s.Addr}, line[1:]...)
	} else if root.Name() == "queue" {
		args = append(slices.Clone(line), "--bootstrap", s.Addr)
	}
	if len(line) > 0 && line[0] == "put" { // Without an address, put would read the user's profiles.
		args = append([]string{"put", "--bootstrap", s.Addr}, line[1:]...)
	}
	if len(line) > 0 && root.Name() == "share" && slices.Contains(usage.CommandNames(root), line[0]) {
		address := "--http"
		if line[0] == "config" || line[0] == "work" || line[0] == "push" {
			address = "--bootstrap"
		}
		args = append([]string{line[0], address, s.Addr}, line[1:]...)
	}
	if len(line) > 0 && root.Name() == "topic" && (line[0] == "move" || line[0] == "replicas") {
		args = append(slices.Clone(line), "--http", s.Addr)
	}
	root.SetArgs(args)
	root.SetOut(&s.Text)
	root.SetErr(&s.Text)
	shown := make([]string, 0, len(line))
	for _, word := range line {
		if word == "" || !utf8.ValidString(word) {
			word = strconv.QuoteToASCII(word) // Golden files must be valid text.
		}
		shown = append(shown, word)
	}
	fmt.Fprintf(&s.Text, "$ chronos %s\n", strings.Join(append([]string{root.Name()}, shown...), " "))
	err := root.ExecuteContext(s.T.Context())
	if err != nil {
		fmt.Fprintf(&s.Text, "chronos: %s\n", usage.OneLine(err))
	}
	fmt.Fprintln(&s.Text)
	return err
}

// Golden compares the transcript with the named file in testdata.
func (s *Transcript) Golden(name string) {
	s.T.Helper()
	path := filepath.Join("testdata", name)
	if *updateGolden {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			s.T.Fatal(err)
		}
		if err := os.WriteFile(path, s.Text.Bytes(), 0o644); err != nil {
			s.T.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		s.T.Fatal(err)
	}
	if got := s.Text.String(); got != string(want) {
		s.T.Errorf("the output differs from %s; run with -golden.update and review the diff:\n%s",
			path, got)
	}
}

// Fill adds pending records that cover every kind of table cell.
func (s *Transcript) Fill() {
	long := strings.Repeat("long", 20)
	for i, r := range []pending.Record{
		{Due: s.Due(-time.Second), Key: []byte("late")},
		{Due: s.Due(250 * time.Millisecond), State: "delivering"},
		{Due: s.Due(59*time.Second + 999*time.Millisecond), ID: "reminder-7", Key: []byte("customer-7")},
		{Due: s.Due(time.Hour), Key: []byte{}, Every: 90 * time.Minute, Count: 3},
		{Due: s.Due(90 * time.Minute), Key: []byte{0xff, 0}, ID: "\xfe"},
		{Due: s.Due(50 * time.Hour), Key: []byte("\x1b[31mred\n"), Expire: s.Due(51 * time.Hour)},
		{
			Due: s.Due(24 * 365 * time.Hour), Key: []byte(long), ID: long,
			Cron: "30 9 * * MON-FRI", Tz: "Europe/Berlin", Until: s.Due(24 * 400 * time.Hour),
		},
	} {
		r.Topic, r.Position = "orders", entry.Position{Epoch: 3, Offset: batch.Offset(1040 + i)}
		r.Appended, r.Created = s.Due(-time.Hour), s.Due(-time.Hour)-23
		if r.State == "" {
			r.State = "pending"
		}
		r.Value = []byte("the parcel\nis \x1b[31mlate")
		r.Headers = []batch.Header{
			{Key: "trace", Value: []byte("4bf9")},
			{Key: "raw", Value: []byte{0xff}},
		}
		r.Bytes = int32(len(r.Key) + len(r.Value))
		s.Schedules.Add(r)
	}
	s.Schedules.Add(pending.Record{
		Topic: "parcels", Position: entry.Position{Epoch: 1, Offset: 7, Occurrence: 2}, State: "pending",
		Due: s.Due(10 * time.Minute), Appended: s.Due(0), Created: s.Due(0),
		Value: []byte{0xff, 0xfe}, Bytes: 2,
	})
}
