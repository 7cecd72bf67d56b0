package operator

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TieredTopic has one partition. A test creates it after StartTiered.
const TieredTopic = "tiered"

// StartTiered starts a node whose data and store are in dir.
func StartTiered(t *testing.T, dir string, flags ...string) (*Busy, *harness.Server) {
	c := harness.PrepareSingle(t)
	args := append([]string{
		"--remote-storage", filepath.Join(dir, "store"), "--journal-size", "64MiB", "--max-downtime", "0",
		"--topic-defaults", "retention.ms=-1",
	}, flags...)
	c.Brokers[0] = harness.Prepare(t, harness.Options{DataDir: filepath.Join(dir, "data"), Args: args})
	return NewBusy(t, c), c.Broker(1)
}

// PutTiered appends one record to TieredTopic.
func (w *Busy) PutTiered(cl *kgo.Client, value string) {
	w.ProduceAll(cl, []*kgo.Record{{Topic: TieredTopic, Value: []byte(value)}})
}

// Offload leaves the records of the tiered topic, which ends at an offset, only in the store.
func (w *Busy) Offload(end int64) {
	alter := "topic alter " + TieredTopic + " --bootstrap " + w.Addrs()[0]
	w.Chronos(0, alter+" --config local.retention.ms=1")
	w.AwaitLocalStart(end)
	w.Chronos(0, alter+" --default local.retention.ms")
}

// AwaitLocalStart waits until the local log of TieredTopic starts at an offset.
func (w *Busy) AwaitLocalStart(want int64) {
	w.Await(func() error {
		starts, err := w.Admin.ListLocalLogStartOffsets(w.Ctx, TieredTopic)
		if got := starts[TieredTopic][0]; err == nil && got.Offset != want {
			err = fmt.Errorf("the local log starts at %+v, want offset %d", got, want)
		}
		return err
	})
}

// WantTiered reads the committed records, each as OFFSET:VALUE.
func (w *Busy) WantTiered(want string) {
	w.Helper()
	cl := w.Client(kgo.ConsumeTopics(TieredTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(w.Ctx, *Timeout)
	defer cancel()
	var got []string
	for len(got) < len(strings.Fields(want)) && ctx.Err() == nil {
		for _, r := range cl.PollFetches(ctx).Records() {
			got = append(got, fmt.Sprintf("%d:%s", r.Offset, r.Value))
		}
	}
	if strings.Join(got, " ") != want {
		w.Fatalf("the tiered topic has %q, want %s", got, want)
	}
}

// AwaitErased waits until no data object in the store of StartTiered has a value.
func (w *Busy) AwaitErased(dir, value string) {
	w.Await(func() error {
		files, err := filepath.Glob(dir + "/store/*/*/0/*.data")
		for _, file := range files {
			if data, _ := os.ReadFile(file); bytes.Contains(data, []byte(value)) {
				return fmt.Errorf("%s still has %q", file, value)
			}
		}
		return err
	})
}
