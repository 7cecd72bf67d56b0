package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/log/clock"
)

// storedLines expands the ranges of lines that an error of chronos produce reports as stored.
func storedLines(err error) (lines []string) {
	_, text, _ := strings.Cut(err.Error(), "; stored: line")
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "s"), ";")
	for span := range strings.FieldsSeq(strings.ReplaceAll(text, ",", "")) {
		from, to, _ := strings.Cut(span, "-")
		first, _ := strconv.Atoi(from)
		last, _ := strconv.Atoi(cmp.Or(to, from))
		for n := first; n <= last; n++ {
			lines = append(lines, strconv.Itoa(n))
		}
	}
	return lines
}

func TestFailedImportNamesTheStoredLines(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, startInProcess(t).KafkaAddr().String()}
	for i, test := range []struct{ partitions, lines, invalid int }{{1, 3, 3}, {1, 20_000, 900}, {4, 20_000, 900}} {
		topic := fmt.Sprint("orders", i)
		create := []string{"create", topic, "--partitions", fmt.Sprint(test.partitions), "--config=max.message.bytes=2000"}
		if _, _, err := c.execute(commands.NewTopic(clock.Real()), "", create); err != nil {
			t.Fatal(err)
		}
		var input strings.Builder
		for n := 1; n <= test.lines; n++ {
			fmt.Fprintf(&input, `{"key":"%d","value":"%[1]d"`, n)
			if n == test.invalid {
				input.WriteString(`,"headers":[{"name":"chronos-schedule-delay","value":"soon"}]`)
			}
			input.WriteString("}\n")
		}
		_, _, err := c.tryProduce(input.String(), topic, "--input", "json")
		if err == nil || strings.Contains(err.Error(), "unknown") {
			t.Fatalf("%+v: %v", test, err)
		}
		stored, named := strings.Fields(c.consume(topic, "--until", "end")), storedLines(err)
		wantWords(t, err, fmt.Sprintf(`line %d: chronos-schedule-delay: "soon"`, test.invalid))
		slices.Sort(stored)
		slices.Sort(named)
		if !slices.Equal(stored, named) {
			t.Errorf("%+v: the topic has %d lines, which differ from those in: %v", test, len(stored), err)
		}
	}
}

// A broker may have appended a batch before each of these failures. io.EOF closes the connection.
func TestRefusedRetryHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for _, first := range []error{kerr.NotLeaderForPartition, kerr.RequestTimedOut, io.EOF} {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cluster.Close)
		next := first
		cluster.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			code, responds := errors.AsType[*kerr.Error](next)
			next = kerr.TopicAuthorizationFailed
			if !responds {
				return nil, first, true
			}
			topic, failure := r.(*kmsg.ProduceRequest).Topics[0], kmsg.NewProduceResponseTopicPartition()
			failure.ErrorCode = code.Code
			return &kmsg.ProduceResponse{Version: r.GetVersion(), Topics: []kmsg.ProduceResponseTopic{{
				Topic: topic.Topic, TopicID: topic.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{failure},
			}}}, nil, true
		})
		c := recordCommands{t, cluster.ListenAddrs()[0]}
		for _, isRetried := range []bool{true, false} {
			_, _, err := c.tryProduce("one\n", "orders")
			if err == nil || strings.Contains(err.Error(), "outcome unknown: line 1;") != isRetried {
				t.Errorf("after %v, retried %v: %v", first, isRetried, err)
			}
		}
	}
}
