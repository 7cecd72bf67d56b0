package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
)

// runJavaProducer measures kafka-producer-perf-test with its default settings, so the result does
// not depend on this program's client. The tool is paused between the phases of the run, and the
// topic's offsets show its progress.
func (b *bench) runJavaProducer(ctx context.Context, t *target) (err error) {
	const partitions, pollEvery = 12, 250 * time.Millisecond
	if _, err := exec.LookPath("mvn"); err != nil {
		return fmt.Errorf("%w: it needs Java and Maven", errSkipped)
	}
	if b.kafkaTools == "" {
		b.kafkaTools, err = apachekafka.FetchTools(filepath.Join(b.home, "kafka-tools"))
		if err != nil {
			return err
		}
	}
	topic, err := b.newWarmTopic(ctx, t, partitions)
	if err != nil {
		return err
	}
	cl, err := t.client()
	if err != nil {
		return err
	}
	defer cl.Close()
	tool := exec.CommandContext(ctx, "java", "-Xmx512M", "-cp", b.kafkaTools,
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "org.apache.kafka.tools.ProducerPerformance",
		"--bootstrap-server", t.addr, "--topic", topic, "--num-records", "1000000000",
		"--throughput", "-1", "--record-size", strconv.Itoa(liveBytes))
	tool.Stderr = os.Stderr
	if err := tool.Start(); err != nil {
		return err
	}
	defer func() { _, _ = tool.Process.Kill(), tool.Wait() }() // Wait would only report the kill.
	run := func(ctx context.Context, length time.Duration, bytesMax int64) (bytes int64, err error) {
		first, err := sumOffsets(ctx, cl, topic, latest)
		err = errors.Join(err, tool.Process.Signal(syscall.SIGCONT))
		for end := time.Now().Add(length); err == nil && time.Now().Before(end) && bytes < bytesMax; {
			waitErr := wait(ctx, pollEvery)
			last, sumErr := sumOffsets(ctx, cl, topic, latest)
			bytes, err = (last-first)*liveBytes, errors.Join(waitErr, sumErr)
		}
		return bytes, errors.Join(err, tool.Process.Signal(syscall.SIGSTOP))
	}
	if bytes, err := run(ctx, time.Minute, 1); err != nil || bytes == 0 {
		return errors.Join(errors.New("the Java producer did not start"), err)
	}
	return b.measureSustained(ctx, t, run, true)
}
