package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// kafkaConfig configures a combined broker and controller. It removes the files of deleted topics
// sooner than Kafka's default, or they would fill the disk and be deleted during another server's
// run.
const kafkaConfig = `process.roles=broker,controller
node.id=%[5]d
listeners=PLAINTEXT://%[1]s,CONTROLLER://%[2]s
controller.listener.names=CONTROLLER
controller.quorum.voters=%[6]s
log.dirs=%[3]s
log.segment.delete.delay.ms=100
log.initial.task.delay.ms=100
%[4]s
`

// kafkaJava holds the JVM options that Kafka's start scripts use.
const kafkaJava = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 " +
	"-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"

// kafkaHeap is the default of Kafka's start scripts. kafkaSmallHeap is for three brokers on one
// machine.
const (
	kafkaHeap      = "1G"
	kafkaSmallHeap = "512M"
)

// kafkaSync makes Kafka sync before it acknowledges.
const kafkaSync = "log.flush.interval.messages=1"

// kafkaSingleNode lowers the replication factor of the internal group topics, which defaults to 3.
// Formatting the storage enables share groups.
const kafkaSingleNode = `offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
`

// kafkaJars returns Kafka's class path, and fetches the jars on first use.
func (b *bench) kafkaJars() (string, error) {
	if b.kafka != "" {
		return b.kafka, nil
	}
	root, err := harness.ModuleRoot()
	if err != nil {
		return "", err
	}
	dir, err := filepath.Abs(filepath.Join(b.dir, "kafka"))
	if err != nil {
		return "", fmt.Errorf("resolve the directory for Kafka's jars: %w", err)
	}
	cmd := exec.Command("mvn", "--quiet", "--batch-mode", "-DoutputDirectory="+dir,
		"org.apache.maven.plugins:maven-dependency-plugin:3.9.0:copy-dependencies")
	cmd.Dir = filepath.Join(root, "integration", "bench", "kafka")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("fetch Kafka, which needs Maven and Java 17: %w\n%s", err, out)
	}
	b.kafka = filepath.Join(dir, "*")
	return b.kafka, nil
}

// prepareKafka configures and formats one Kafka node, and sets t.launch. Node IDs start at 1.
func (b *bench) prepareKafka(t *target, node int, controllers []string) error {
	jars, err := b.kafkaJars()
	if err != nil {
		return err
	}
	heap, setting := kafkaHeap, kafkaSingleNode
	if len(controllers) > 1 {
		heap, setting = kafkaSmallHeap, ""
	}
	if t.syncs {
		setting += kafkaSync
	}
	addr, dir := t.addr, t.dir
	config := filepath.Join(dir, "server.properties")
	text := fmt.Appendf(nil, kafkaConfig, addr, controllers[node-1], filepath.Join(dir, "logs"),
		setting, node, votersOf(controllers))
	if err := os.WriteFile(config, text, 0o644); err != nil {
		return fmt.Errorf("configure Kafka: %w", err)
	}
	out, err := exec.Command("java", "-cp", jars, "kafka.tools.StorageTool", "format",
		"--cluster-id", "cmFjZS1vZi10aGUtcGVlcg", "--config", config).CombinedOutput()
	if err != nil {
		return fmt.Errorf("format Kafka's storage: %w\n%s", err, out)
	}
	t.launch = harness.Launch{
		Binary: "java",
		Args: append(strings.Fields(kafkaJava), "-Xmx"+heap, "-Xms"+heap,
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars, "kafka.Kafka", config),
		Ready:    func() error { return kafkaReady(addr) },
		StopCode: 128 + int(syscall.SIGTERM),
	}
	return nil
}

// kafkaReady returns nil once Kafka's metadata lists a broker.
func kafkaReady(addr string) error {
	c, err := harness.Dial(addr)
	if err != nil {
		return err
	}
	resp, err := c.Do(kmsg.NewPtrMetadataRequest())
	if m, ok := resp.(*kmsg.MetadataResponse); ok && len(m.Brokers) == 0 {
		err = errors.Join(err, errors.New("the metadata lists no broker"))
	}
	return errors.Join(err, c.Close())
}
