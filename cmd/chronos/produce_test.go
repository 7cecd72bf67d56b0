package main

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestProduceRespectsTopicSizeLimit(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir(), "--topic-defaults", "max.message.bytes=20000")
	var varied strings.Builder // The server rejects data that compresses as well as one repeated letter.
	for i := range 500 {
		varied.WriteString(strconv.Itoa(i * i))
	}
	many, long := strings.Repeat("0123456789\n", 20_000), "a\n"+strings.Repeat("x", 2<<20)+"\nb\n"
	for _, c := range []struct{ topic, limit, codec, in string }{
		{"new", "", "none", many},
		{"small", "10000", "none", many},
		{"tiny", "200", "none", many[:330]},
		{"large", "5000000", "none", long},
		{"compressed", "10000", "zstd", strings.Repeat(varied.String(), 10) + "\n"},
	} {
		t.Run(c.topic, func(t *testing.T) {
			s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
			if c.limit != "" {
				err := s.Run(commands.NewTopic(s.Clock), "create", c.topic, "--config", "max.message.bytes="+c.limit)
				if err != nil {
					t.Fatal(err)
				}
			}
			if err := produceText(s, c.in, c.topic, "-z", c.codec); err != nil {
				t.Fatal(err)
			}
			err := s.Run(commands.NewConsume(s.Clock), c.topic, "--until", "end")
			if err != nil || !strings.HasSuffix(s.Text.String(), "end\n"+c.in+"\n") {
				t.Errorf("the consumed lines differ from the produced ones (%v)", err)
			}
		})
	}
	s := &commandtest.Transcript{T: t, Clock: clock.Real(), Addr: r.kafka}
	wantWords(t, produceText(s, long, "new"), "line 2", "max.message.bytes")
}

// wantWords checks that err contains all of words, and lacks the hint about an unreachable server.
func wantWords(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, want := range words {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "is the server running") {
			t.Errorf("the error is %v, want one about %q", err, want)
		}
	}
}

func TestProduceReportsExhaustedRetries(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	cluster.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		topic := r.(*kmsg.ProduceRequest).Topics[0]
		rejection := kmsg.NewProduceResponseTopicPartition()
		rejection.ErrorCode = kerr.KafkaStorageError.Code
		return &kmsg.ProduceResponse{Version: r.GetVersion(), Topics: []kmsg.ProduceResponseTopic{{
			Topic: topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{rejection},
		}}}, nil, true
	})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	produce := func() error {
		cmd := commands.NewProduce(clock.Real())
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetIn(strings.NewReader("one\n"))
		cmd.SetArgs([]string{"orders", "--retries", "2", "--bootstrap", cluster.ListenAddrs()[0]})
		return cmd.ExecuteContext(ctx)
	}
	wantWords(t, produce(), "line 1", "retries exhausted", "KAFKA_STORAGE_ERROR", "outcome unknown: line 1;")
	cancel()
	wantWords(t, produce(), "interrupted")
}
