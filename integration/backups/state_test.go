package backups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// This file writes and checks one example of each kind of state. The backups in testdata have that
// state, so checkState must keep accepting it.

const (
	// dedupTTL is the longest that a topic can remember a message ID.
	dedupTTL = 10 * 365 * 24 * time.Hour
	password = "correct horse battery staple"
	// farDueMs is in the year 2100.
	farDueMs = "4102444800000"
)

func record(topic, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Value: []byte(value)}
	for pair := range slices.Chunk(headers, 2) {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: pair[0], Value: []byte(pair[1])})
	}
	return r
}

func writeState(w *workload.World) {
	w.Helper()
	for _, topic := range []string{"orders", "ticks", "jobs"} {
		run(w, fmt.Sprintf("topic create %s --partitions 1 --config retention.ms=-1 --config chronos.dedup.ttl.ms=%d"+
			" --config chronos.schedule.max.delay.ms=%d", topic, dedupTTL.Milliseconds(), 10*dedupTTL.Milliseconds()))
	}
	w.ProduceAll(w.Client(), []*kgo.Record{
		record("orders", "first", workload.HeaderMessageID, "m-1"),
		record("orders", "later", workload.HeaderTs, farDueMs, workload.HeaderID, "reminder"),
		record("orders", "never", workload.HeaderTs, farDueMs, workload.HeaderID, "dropped"),
		record("orders", "", workload.HeaderCancel, "dropped"),
		record("ticks", "tick", "chronos-schedule-every", "200ms", workload.HeaderID, "ticker"),
		record("jobs", "done"), record("jobs", "open"),
	})
	txn := w.Client(kgo.TransactionalID("seller"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		w.Must(txn.BeginTransaction())
		w.ProduceAll(txn, []*kgo.Record{record("orders", fmt.Sprint("committed=", end))})
		w.Must(txn.EndTransaction(w.Ctx, end))
	}
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 1, -1)
	w.Must(w.Admin.CommitAllOffsets(w.Ctx, "billing", offsets))
	run(w, "share config workers --config share.auto.offset.reset=earliest")
	wantJob(w, "done")

	file := filepath.Join(w.TempDir(), "password")
	w.Must(os.WriteFile(file, []byte(password), 0o600))
	run(w, "user create billing --write orders --password-file "+file)
	run(w, "quota set --user billing --produce-rate 10MB")
}

func wantJob(w *workload.World, value string) {
	w.Helper()
	wantOutput(w, value, "share", "work", "workers", "jobs", "--count=1", bootstrap(w.Cluster), "--", "cat")
}

func wantOutput(w *workload.World, want string, args ...string) {
	w.Helper()
	if out := spawn(w.T, nil, args...).output(); !strings.Contains(out, want) {
		w.Errorf("chronos %q lacks %q:\n%s", args, want, out)
	}
}

// checkState checks a cluster that has finished its restore. writeState ran at the given time.
func checkState(w *workload.World, written time.Time) {
	w.Helper()
	finished := time.Now()
	for words, want := range map[string]string{
		"topic describe orders": fmt.Sprint(dedupTTL.Milliseconds()), "quota list": "produce-rate 10MB",
	} {
		wantOutput(w, want, append(strings.Fields(words), bootstrap(w.Cluster))...)
	}
	w.Await(func() error {
		offsets, err := w.Admin.FetchOffsets(w.Ctx, "billing")
		return errors.Join(err, expect(offsets["orders"][0].At == 1, "the group has the offsets %v", offsets))
	})
	wantJob(w, "open")
	pending := run(w, "schedule list --topic orders -o json")
	if !strings.Contains(pending, farDueMs) || !strings.Contains(pending, "reminder") ||
		strings.Contains(pending, "dropped") {
		w.Errorf("want only the reminder, in 2100; pending are:\n%s", pending)
	}
	run(w, "schedule now --topic orders --id-prefix reminder --yes")
	wantValues(w, "first", "committed=true", "later")

	// The user logs in with the old password, and may write only to orders.
	user, err := kgo.NewClient(workload.ClientOptions([]string{w.Broker(1).ListenerAddr("apps")},
		kgo.SASL(scram.Auth{User: "billing", Pass: password}.AsSha512Mechanism()))...)
	w.Must(err)
	defer user.Close()
	if time.Since(written) < dedupTTL-time.Hour {
		w.ProduceAll(user, []*kgo.Record{record("orders", "duplicate", workload.HeaderMessageID, "m-1")})
	}
	w.ProduceAll(user, []*kgo.Record{record("orders", "new", workload.HeaderMessageID, "m-2")})
	wantValues(w, "first", "committed=true", "later", "new")
	if err := user.ProduceSync(w.Ctx, record("jobs", "no")).FirstErr(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		w.Errorf("a write without an ACL: %v", err)
	}
	w.Await(func() error { return checkTicks(w, finished) })
}

// wantValues waits until the topic orders has exactly these committed records.
func wantValues(w *workload.World, want ...string) {
	w.Helper()
	w.Await(func() error {
		records, err := w.ReadAll("orders")
		var got []string
		for _, r := range records {
			got = append(got, string(r.Value))
		}
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("orders has %q, want %q", got, want)
		}
		return err
	})
}

// checkTicks returns an error unless the recurring record has run again, and never twice for one time.
func checkTicks(w *workload.World, since time.Time) error {
	w.Helper()
	var last int64
	out := run(w, "consume ticks --until end -f %h\\n")
	for _, rest := range strings.Split(out, "chronos-scheduled-for=")[1:] {
		var due int64
		if _, err := fmt.Sscanf(rest, "%d", &due); err != nil || due <= last {
			w.Fatalf("a run for %d follows one for %d: %v", due, last, err)
		}
		last = due
	}
	if last < since.UnixMilli() {
		return fmt.Errorf("the last run of the recurring record was for %d", last)
	}
	return nil
}
