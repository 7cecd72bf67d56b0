package schedule

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// scheduleTranscript is a transcript of "chronos schedule" commands.
type scheduleTranscript struct{ *commandtest.Transcript }

func newScheduleTranscript(t *testing.T) scheduleTranscript {
	t.Helper()
	return scheduleTranscript{commandtest.New(t)}
}

func (s scheduleTranscript) run(line ...string) error {
	s.T.Helper()
	return s.Run(New(s.Clock), line...)
}

func TestScheduleQueries(t *testing.T) {
	s := newScheduleTranscript(t)
	for _, line := range []string{
		"list", "count", "count -o json",
	} {
		_ = s.run(strings.Fields(line)...)
	}
	s.Fill()
	for _, line := range []string{
		"list",
		"list --topic parcels -o json",
		"list --topic orders --key customer-7",
		"list --id reminder-7 --due-to 2026-11-24T18:01:00+01:00",
		"list --id-prefix rem",
		"list --limit 3",
		"list --limit 2 --cursor orders/1795539659999/3.1042.0",
		"get orders 0 3.1042.0",
		"get orders 0 3.1046.0",
		"get parcels 0 1.7.2",
		"get parcels 0 1.7.2 -o json",
		"list -t orders -p 0 -k customer-7 -n 1",
		"get -t parcels -p 0 1.7.2", "get -t parcels 0 1.7.2",
		"count", "count --topic parcels", "count --by-due", "count --by-due --topic orders -o json",
	} {
		if err := s.run(strings.Fields(line)...); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	for _, key := range []string{"", "\xff\x00"} {
		if err := s.run("list", "--key", key); err != nil {
			t.Error(err)
		}
	}
	s.Golden("queries.txt")
}

func TestScheduleOperations(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	for _, line := range []string{
		"cancel orders 0 3.1040.0",
		"cancel orders 0 3.1040.0",
		"move orders 0 3.1042.0 --in 1h30m",
		"move orders 0 3.1042.0 --at 2026-12-24T18:00:00+01:00 -o json",
		"now orders 0 3.1041.0",
		"now orders 0 3.1041.0 -o json",
		"pause orders",
		"count",
		"list -n 1", "list -t parcels",
		"resume -t orders",
		"cancel --topic orders --id reminder-7",
		"cancel --topic orders --id reminder-7",
		"move --topic orders --due-to 2026-11-25T00:00:00Z --in 10m --yes",
		"move --topic orders --at 1795540200000 --yes -o json",
		"now --topic parcels --yes",
		"cancel --topic orders --yes --key \xff\x00",
		"cancel --topic orders --yes",
		"list",
	} {
		if err := s.run(strings.Fields(line)...); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	s.Golden("operations.txt")
}

func TestAMoveThatCannotHaveItsEffectFails(t *testing.T) {
	s := newScheduleTranscript(t)
	for i, id := range []string{"expiring", "lasting"} {
		s.Schedules.Add(pending.Record{
			Topic: "parcels", Position: entry.Position{Epoch: 2, Offset: batch.Offset(i)}, State: "pending", ID: id,
			Due: s.Due(time.Hour), Expire: s.Due(time.Duration(2+i*100) * time.Hour),
		})
	}
	for _, line := range []string{
		"-t parcels --dry-run", "-t parcels --yes", "-t parcels --id expiring", "parcels 0 2.0.0",
		"-t parcels --id delivered", "parcels 0 2.9.0",
	} {
		if err := s.run(strings.Fields("move --in 1d " + line)...); (err == nil) != strings.HasSuffix(line, "dry-run") {
			t.Errorf("%s: %v", line, err)
		}
	}
	_ = s.run("list")
	s.Golden("refused.txt")
}

// TestDryRunChangesNothing also checks that a dry run needs no confirmation and counts all pages.
func TestDryRunChangesNothing(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	for i := range pageMax + 1 {
		s.Schedules.Add(pending.Record{
			Topic: "parcels", Position: entry.Position{Epoch: 2, Offset: batch.Offset(i)}, State: "pending",
			Due: s.Due(time.Hour),
		})
	}
	before := fmt.Sprint(s.Schedules.Pending())
	for _, line := range []string{
		"cancel orders 0 3.1042.0", "cancel orders 0 9.9.9", "cancel -t orders --id reminder-7 -o json",
		"move orders 0 3.1042.0 --in 10ms", "move -t orders -k late --at 2020-01-01T00:00:00Z -y",
		"now -t orders -k \xff\x00", "cancel -t parcels",
	} {
		if err := s.run(strings.Fields(line + " --dry-run")...); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	if fmt.Sprint(s.Schedules.Pending()) != before {
		t.Error("a dry run changed the pending records")
	}
	s.Golden("dry_run.txt")
}

// TestSelectionsAreConfirmed checks that an interactive user is prompted before a selection is
// changed.
func TestSelectionsAreConfirmed(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	for _, test := range []struct {
		line, typed string
		done        bool
	}{
		{"cancel --topic orders", "\n", false},
		{"cancel --topic orders", "", false},
		{"move --topic orders --due-to 2026-11-24T18:00:00Z --in 1h", "no\n", false},
		{"cancel --topic nowhere", "y\n", false},
		{"move --topic orders --due-to 2026-11-24T18:00:00Z --in 1h", "y\n", true},
		{"cancel --topic orders --id-prefix rem", " Yes\n", true},
		{"now --topic parcels --partition 0", "y", true},
		{"cancel --topic orders --id reminder-7", "", true}, // A single ID needs no confirmation.
	} {
		cmd := newFor(s.Clock, func() bool { return true })
		cmd.SetIn(strings.NewReader(test.typed))
		before := fmt.Sprint(s.Schedules.Pending())
		err := s.Run(cmd, strings.Fields(test.line)...)
		changed := fmt.Sprint(s.Schedules.Pending()) != before
		if (err == nil) != test.done || !test.done && changed {
			t.Errorf("%s with input %q: %v, changed %v", test.line, test.typed, err, changed)
		}
	}
	s.Golden("confirmed.txt")
}

// slowUser answers yes, after something else has happened.
type slowUser struct{ meanwhile func() }

func (u slowUser) Read(b []byte) (int, error) {
	u.meanwhile()
	return copy(b, "y\n"), nil
}

func TestAConfirmationSparesLaterRecords(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	later := s.Schedules.Pending()[0]
	later.Position.Offset += 1000
	cmd := newFor(s.Clock, func() bool { return true })
	cmd.SetIn(slowUser{func() { s.Schedules.Add(later) }})
	err := s.Run(cmd, "cancel", "--topic", later.Topic)
	if left := s.Schedules.Pending(); err != nil || left[0].Position != later.Position || left[1].Topic == later.Topic {
		t.Errorf("%v; these records are left: %+v", err, left)
	}
}

// TestScheduleInvalidInput checks that each invalid command line fails with a one-line error and
// changes nothing.
func TestScheduleInvalidInput(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	before := fmt.Sprint(s.Schedules.Pending())
	for _, line := range []string{
		"lst",
		"lst --topic orders",
		"list orders",
		"list --limit 0",
		"list --due-from tomorrow",
		"list --partition 0",
		"list --topc orders",
		"list --id a --id-prefix b",
		"cancel --topic orders --id-prefix rem",
		"list -o yaml",
		"get orders 0",
		"get orders zero 3.1042.0",
		"get orders 0 1042",
		"get orders 0 9.9.9",
		"get nowhere 0 9.9.9",
		"get ../count 0 9.9.9",
		"cancel",
		"cancel orders",
		"cancel --topic orders",
		"cancel --key customer-7 --yes",
		"cancel orders 0 3.1042.0 --topic orders",
		"cancel --topic nowhere --yes",
		"move orders 0 3.1042.0",
		"move orders 0 3.1042.0 --in 1h --at 2026-12-24T18:00:00Z",
		"move orders 0 3.1042.0 --in soon",
		"move --topic orders --in soon --yes",
		"pause",
		"pause nowhere",
		"resume a b",
		"pause orders -t parcels", "pause --topic=", "get --topic= 0 3.1042.0", "list --limit=",
		"cancel --topic= -y", "cancel -t orders --id= --dry-run", "cancel -t orders -y --dry-run=",
		"move -t orders --in soon --dry-run", "cancel nowhere 0 3.1042.0 --dry-run",
		"put --in 1h",
		"put --topic orders",
		"put --topic orders --in 1h --partition -2",
		"put --topic orders --in 1h --header novalue",
		"put --topic orders --in 1h --header chronos-schedule-ts=1",
	} {
		if err := s.run(strings.Fields(line)...); err == nil {
			t.Errorf("%q succeeded, want an error", line)
		}
	}
	if after := fmt.Sprint(s.Schedules.Pending()); after != before {
		t.Errorf("the pending records changed:\n%s\n%s", before, after)
	}
	s.Golden("mistakes.txt")
}

// TestScheduleBulkResumes checks that running the command again completes a multi-page operation
// that failed partway.
func TestScheduleBulkResumes(t *testing.T) {
	s := newScheduleTranscript(t)
	const records = 1234
	for i := range records {
		s.Schedules.Add(pending.Record{
			Topic: "orders", Position: entry.Position{Epoch: 1, Offset: batch.Offset(i)}, State: "pending",
			Due: s.Due(time.Duration(i) * time.Second),
		})
	}
	s.Schedules.FailAfter(700, fmt.Errorf("%w: no space", partition.ErrStorage))
	err := s.run("cancel", "--topic", "orders", "--yes")
	var p *httpapi.Problem
	if !errors.As(err, &p) || !strings.Contains(err.Error(), "700 were cancelled before") {
		t.Errorf("%v", err)
	}
	s.Schedules.FailAfter(0, nil)
	if err := s.run("cancel", "--topic", "orders", "--yes"); err != nil || len(s.Schedules.Pending()) != 0 {
		t.Errorf("%v; %d left", err, len(s.Schedules.Pending()))
	}
	if text := s.Text.String(); !strings.Contains(text, "cancelled: 534 of 534 matching records") {
		t.Error(text)
	}
}

// TestScheduleWrongServer checks the errors for an address with a different HTTP server, and with
// no server.
func TestScheduleWrongServer(t *testing.T) {
	s := newScheduleTranscript(t)
	other := httptest.NewServer(nil) // It responds with 404 in plain text.
	s.Addr = strings.TrimPrefix(other.URL, "http://")
	if err := s.run("list"); err == nil || !strings.Contains(err.Error(), "404") ||
		!strings.Contains(err.Error(), "--http-addr") {
		t.Error(err)
	}
	other.Close()
	if err := s.run("list"); err == nil || !strings.Contains(err.Error(), "refused; is the server running?") {
		t.Error(err)
	}
}

// TestScheduleRaw checks that --raw prints the bytes of the value unchanged.
func TestScheduleRaw(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	if err := s.run("get", "parcels", "0", "1.7.2", "--raw"); err != nil ||
		!strings.HasSuffix(s.Text.String(), "--raw\n\xff\xfe\n") {
		t.Errorf("%v %q", err, s.Text.String())
	}
}

func TestAConfirmationShowsTheDryRun(t *testing.T) {
	s := newScheduleTranscript(t)
	s.Fill()
	shown := func(line, end string) string {
		s.Text.Reset()
		cmd := newFor(s.Clock, func() bool { return true })
		cmd.SetIn(strings.NewReader("n\n"))
		_ = s.Run(cmd, strings.Fields(line)...)
		_, text, _ := strings.Cut(s.Text.String(), "\n")
		before, _, _ := strings.Cut(text, end)
		return before[:strings.LastIndex(before, "\n")+1]
	}
	for _, line := range []string{"cancel -t orders --id-prefix rem", "move -t orders --in 1h", "now -t parcels"} {
		want := shown(line+" --dry-run", "nothing was changed")
		if got := shown(line+" -o json", "[y/N]"); got != want || !strings.Contains(got, "would ") {
			t.Errorf("%s asks after\n%s\nbut its dry run prints\n%s", line, got, want)
		}
	}
}

func TestAMoveWaitsForTheQuota(t *testing.T) {
	testenv.Slow(t)
	s := newScheduleTranscript(t)
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), `"id":"report"`) {
			t.Errorf("the body is %s", body)
		}
		if requests.Add(1) == 1 {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		}
		fmt.Fprint(w, `{"matched":1,"done":1}`)
	}))
	defer server.Close()
	s.Addr = strings.TrimPrefix(server.URL, "http://")
	if err := s.run("now", "-t", "orders", "--id", "report"); err != nil || requests.Load() != 2 {
		t.Errorf("%v after %d requests", err, requests.Load())
	}
}
