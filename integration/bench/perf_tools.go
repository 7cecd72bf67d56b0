package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/chronosdb/chronosdb/integration/apachekafka"
)

// This workload uses Kafka's own load generators with their default settings, so its result does
// not depend on this program's client.

const (
	metricToolProduce = "produce"
	metricToolConsume = "consume"
)

// perfTool is one of Kafka's load generators.
type perfTool struct {
	class, metric string
	args          []string
	expected      float64 // records per second, to size a run
	// rate finds the records per second in the tool's summary, which is its last line.
	rate *regexp.Regexp
}

var perfTools = []perfTool{
	{
		class: "ProducerPerformance", metric: metricToolProduce, expected: 50_000,
		args: []string{"--throughput", "-1", "--record-size", strconv.Itoa(liveBytes)},
		rate: regexp.MustCompile(`records sent, ([\d.]+) records/sec.*\s*$`),
	},
	{
		// The last column leaves out the time for joining the group.
		class: "ConsumerPerformance", metric: metricToolConsume, expected: 350_000,
		args: []string{"--timeout", "60000"}, rate: regexp.MustCompile(`, ([\d.]+)\s*$`),
	},
}

// runPerfTools writes to a topic with kafka-producer-perf-test, and reads it with
// kafka-consumer-perf-test.
func (b *bench) runPerfTools(ctx context.Context, t *target) (err error) {
	if !b.withKafka {
		return fmt.Errorf("%w: needs -kafka", errSkipped)
	}
	if b.kafkaTools == "" {
		if b.kafkaTools, err = apachekafka.FetchTools(filepath.Join(b.dir, "kafka-tools")); err != nil {
			return err
		}
	}
	return withLiveTopic(ctx, t, func(topic string) error {
		stored := 0
		for _, tool := range perfTools {
			records := int(tool.expected * b.seconds)
			if stored > 0 { // The consumer is faster, and needs more records for a run.
				more := fillSpec{records: records - stored, size: liveBytes, evenly: true}
				if err := b.fill(ctx, t, topic, more); err != nil {
					return err
				}
			}
			stored = records
			if err := b.runPerfTool(ctx, t, tool, topic, records); err != nil {
				return fmt.Errorf("%s: %w", tool.class, err)
			}
		}
		return nil
	})
}

func (b *bench) runPerfTool(
	ctx context.Context, t *target, tool perfTool, topic string, records int,
) error {
	cmd := exec.CommandContext(ctx, "java", append([]string{
		"-Xmx512M", "-Duser.language=en", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-cp", b.kafkaTools, "org.apache.kafka.tools." + tool.class,
		"--bootstrap-server", t.addr, "--topic", topic, "--num-records", strconv.Itoa(records),
	}, tool.args...)...)
	before, beforeErr := t.procUsage()
	out, err := cmd.Output()
	after, afterErr := t.procUsage()
	if err = errors.Join(beforeErr, err, afterErr); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	found := tool.rate.FindSubmatch(out)
	// The consumer prints a warning if it has not read all records.
	if found == nil || bytes.Contains(out, []byte("WARNING")) {
		return fmt.Errorf("its output has a warning or no rate:\n%s", out)
	}
	rate, err := strconv.ParseFloat(string(found[1]), 64)
	b.record(tool.metric, rate, unitRate)
	cpu := after.minus(before).cpu.Seconds()
	b.record(tool.metric+", "+metricCPU, cpu/float64(records), unitMicros)
	return err
}
