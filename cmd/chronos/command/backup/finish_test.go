package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestFinishCommand(t *testing.T) {
	const heldAndFailed, heldAndUsage, finished, ok = "held, failed", "held, usage", "finished", "not held"
	var text strings.Builder
	for _, c := range []struct {
		line, answer string // an answer needs a terminal
		prepare      func(*commandtest.Transcript)
		want         string
		left         int // the pending records afterwards
	}{
		{"", "", nil, heldAndUsage, 4},
		{"-o json", "", nil, heldAndUsage, 4},
		{"--overdue drop", "", nil, heldAndUsage, 4},
		{"--overdue deliver --as-of 2026-11-24T15:00:00Z", "", nil, heldAndUsage, 4},
		{"--overdue skip --as-of=", "", nil, heldAndUsage, 4},
		{"--overdue skip --as-of 2027-01-01T00:00:00Z", "", nil, heldAndFailed, 4},
		{"--overdue deliver", "", nil, finished, 4},
		{"--overdue SKIP", "", nil, finished, 1},
		{"--overdue skip --as-of 2026-11-24T15:00:00Z -o json", "", nil, finished, 2},
		{"", "Skip\r\n", nil, finished, 1},
		{"", "deliver\n", nil, finished, 4},
		{"", "y\n", nil, heldAndFailed, 4},
		{"--as-of 2026-11-01T00:00:00Z", "y\n", nil, finished, 4},
		{"--overdue skip", "", timesOutAfter(1), finished, 1},
		{"--overdue skip", "", timesOutAfter(0), heldAndFailed, 4},
		{"--overdue skip", "", loseBroker, heldAndFailed, 4},
		{"--overdue deliver", "", loseBroker, finished, 4},
		{"", "", expire, heldAndUsage, 4},
		{"", "n\ndeliver\n", expire, heldAndFailed, 4},
		{"", "y\ndeliver\n", expire, finished, 4},
		{"--overdue deliver", "n\n", expire, finished, 4},
		{"--overdue deliver -o json", "", expire, finished, 4},
		{"", "", nil, ok, 4},
		{"--overdue skip -o json", "", nil, ok, 4},
	} {
		s := commandtest.New(t)
		s.Schedules.Add(pending.Record{Topic: "orders", Due: s.Due(-3 * time.Hour)})
		s.Schedules.Add(pending.Record{Topic: "orders", Due: s.Due(-2 * time.Hour), Every: time.Hour})
		s.Schedules.Add(pending.Record{Topic: "parcels", Due: s.Due(-time.Hour)})
		s.Schedules.Add(pending.Record{Topic: "parcels", Due: s.Due(time.Hour)})
		if c.want != ok {
			s.Schedules.Hold(metadata.Restore{Backup: "20261124-120000", TakenAt: s.Due(-5 * time.Hour)})
		}
		if c.prepare != nil {
			c.prepare(s)
		}
		f := finishCommand{remote: new(remote.New(s.Clock)), isInteractive: func() bool { return c.answer != "" }}
		root, finish := &cobra.Command{Use: "restore"}, f.command()
		root.AddCommand(finish)
		root.SetIn(iotest.OneByteReader(strings.NewReader(c.answer)))
		if err := finish.Flags().Set("http", s.Addr); err != nil {
			t.Fatal(err)
		}
		err := s.Run(root, strings.Fields("finish "+c.line)...)
		text.Write(s.Text.Bytes())

		isHeld, isUsage := strings.HasPrefix(c.want, "held"), errors.As(err, new(*usage.Error))
		page, listErr := s.Schedules.ListPending(t.Context(), pending.Filter{Partition: -1, Limit: 10})
		left := page.Records
		if s.Schedules.IsHeld() != isHeld || (err != nil) != isHeld || isUsage != (c.want == heldAndUsage) ||
			len(left) != c.left || listErr != nil {
			t.Errorf("%q, %q: %v, and %d records are left; want %s and %d", c.line, c.answer, err, len(left), c.want, c.left)
		}
	}
	all := commandtest.Transcript{T: t}
	fmt.Fprint(&all.Text, text.String())
	all.Golden("finish.txt")
}

// A paused topic keeps a due record pending, so the record is overdue without a wait once the topic is resumed.
func TestFinishSkipsTheRecordsOfARealRestore(t *testing.T) {
	n, dir, target := startNode(t, t.TempDir()), t.TempDir(), t.TempDir()
	call := func(n *node, method, path string) string {
		request, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.addr+path, nil)
		check(t, err)
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		body, err := io.ReadAll(response.Body)
		check(t, errors.Join(err, response.Body.Close()))
		if response.StatusCode != http.StatusOK {
			t.Fatalf("%s %s: %s: %s", method, path, response.Status, body)
		}
		return string(body)
	}
	schedule := func(n *node, value string) {
		check(t, n.client.ProduceSync(t.Context(), &kgo.Record{
			Topic: "orders", Value: []byte(value),
			Headers: []kgo.RecordHeader{{Key: batch.HeaderScheduleDelay, Value: []byte("0")}},
		}).FirstErr())
	}
	n.produce("orders", "plain")
	call(n, "POST", "/v1/topics/orders/pause")
	schedule(n, "restored")
	id := n.backUp(dir).ID
	expect(t, "restore "+dir+" --data-dir "+target, 0)

	n = startNode(t, target)
	call(n, "POST", "/v1/topics/orders/resume")
	schedule(n, "new")
	call(n, "GET", "/health/ready")
	if health := call(n, "GET", "/health/details"); !strings.Contains(health, "chronos restore finish") {
		t.Errorf("the health does not show the hold: %s", health)
	}
	finish := "restore finish --http " + n.addr
	expect(t, finish, 2, id, "1 one-off and 0 recurring")
	expect(t, finish+" --overdue skip", 0, "skipped 1 one-off")
	expect(t, finish, 0, notHeld)
	n.client.AddConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(1)}})
	if records := n.client.PollRecords(t.Context(), 1).Records(); string(records[0].Value) != "new" {
		t.Errorf("the first delivery is %q", records[0].Value)
	}
}

func timesOutAfter(records int) func(*commandtest.Transcript) {
	return func(s *commandtest.Transcript) { s.Schedules.FailAfter(records, context.DeadlineExceeded) }
}

func loseBroker(s *commandtest.Transcript) { s.Schedules.Unreachable = []int32{2} }

func expire(s *commandtest.Transcript) {
	s.Schedules.Expire(pending.Expired{Topic: "orders", Expired: 70, All: 100, RetentionMs: 604800000, RetentionBytes: -1})
}

func TestARestoreKeepsTheTopicDefaultsOfItsSource(t *testing.T) {
	withDefaults := func(text string) func(*config.Config) {
		return func(c *config.Config) { c.TopicDefaults = text }
	}
	restoreOf := func(n *node, texts ...string) string {
		dir, target := t.TempDir(), t.TempDir()
		n.backUp(dir)
		expect(t, "restore "+dir+" --data-dir "+target, 0, texts...)
		return target
	}
	wantRetention := func(n *node, want string) {
		t.Helper()
		all, err := kadm.NewClient(n.client).DescribeTopicConfigs(t.Context(), "ledger")
		check(t, err)
		if !slices.ContainsFunc(all[0].Configs, func(c kadm.Config) bool {
			return c.Key == "retention.ms" && c.MaybeValue() == want
		}) {
			t.Errorf("retention.ms is not %s: %+v", want, all)
		}
	}
	source := startNode(t, t.TempDir(), withDefaults("retention.ms=-1"))
	old := &kgo.Record{Topic: "ledger", Timestamp: time.Now().Add(-30 * 24 * time.Hour)}
	check(t, source.client.ProduceSync(t.Context(), old).FirstErr())

	plain := startNode(t, restoreOf(source, "retention.ms=-1"))
	expect(t, "restore finish --overdue deliver --http "+plain.addr, 0, "has nothing to delete")
	wantRetention(plain, "-1")

	// The defaults pass to the next backup, and the flag of a restored server overrides them.
	shorter := startNode(t, restoreOf(plain, "retention.ms=-1"), withDefaults("retention.ms=86400000"))
	expect(t, "restore finish --http "+shorter.addr, 2, "deletes up to 1 record", "ledger  1 ", "86400000")
	wantRetention(shorter, "86400000")
}
