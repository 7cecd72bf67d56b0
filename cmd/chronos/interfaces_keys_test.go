package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestGrowingAQueueThatControlsKeysWarns(t *testing.T) {
	t.Parallel()
	var cases []interfaceCase
	for flag, warns := range map[string]bool{
		"--ordered": true, "--key-concurrency 1": true, "--key-rate 5/s": true, "--concurrency 1": false,
	} {
		c := interfaceCase{
			name: flag, given: []string{"queue create NAME --partitions 1 " + flag}, command: "topic alter NAME --partitions 2",
		}
		if warns {
			c.want.warnings = []string{"partitioner=murmur2_random"}
		}
		cases = append(cases, c)
	}
	compareInterfaces(t, cases)
}

func TestAQueueThatControlsKeysHasOnePartition(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var cases []interfaceCase
	for _, c := range []struct{ flag, value, partitions string }{
		{"ordered", "true", "1"},
		{"key-concurrency", "2", "1"},
		{"key-rate", "5/s", "1"},
		{"ordered", "false", "6"},
		{"key-concurrency", "0", "6"},
		{"key-rate", "0", "6"},
		{"fair", "true", "6"},
	} {
		cases = append(cases, interfaceCase{
			name: c.flag + "=" + c.value, want: interfaceOutcome{state: c.partitions},
			command: fmt.Sprintf("queue create NAME --%s=%s", c.flag, c.value),
			http:    fmt.Sprintf(`POST /v1/queues {"name":"NAME",%q:%q}`, strings.ReplaceAll(c.flag, "-", "_"), c.value),
			apply:   fmt.Sprintf("queues: [{name: NAME, %s: %s}]", c.flag, c.value),
			state: func(s *interfaceSession, _ interfaceReply) string {
				var plan struct {
					Topic struct{ Settings map[string]string }
				}
				s.decode(s.must("queue create NAME --dry-run -o json"), &plan)
				return plan.Topic.Settings["partitions"]
			},
		})
	}
	compareInterfaces(t, cases)
}
