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

// kafkaConfig is one node that is broker and controller. It differs from Kafka's defaults in how
// soon a deleted topic's files go: they would fill the disk, and go during another server's run.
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

// kafkaJava is the collector with which Kafka's own scripts start a broker.
const kafkaJava = "-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 " +
	"-XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15"

// The heap of Kafka's own scripts, and that of each of three brokers on one machine.
const (
	kafkaHeap      = "1G"
	kafkaSmallHeap = "512M"
)

// kafkaSync is the setting with which Kafka syncs before it acknowledges.
const kafkaSync = "log.flush.interval.messages=1"

// kafkaAlone lets a single node have groups, whose topics want three by default. Share groups are
// switched on by the formatting.
const kafkaAlone = `offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
`

// kafkaJars fetches Kafka, once, and returns its class path.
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
		return "", fmt.Errorf("find a folder for Kafka's jars: %w", err)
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

// prepareKafka formats the folder of one node, whose id counts from 1 among the controllers.
func (b *bench) prepareKafka(t *target, node int, controllers []string) error {
	jars, err := b.kafkaJars()
	if err != nil {
		return err
	}
	heap, setting := kafkaHeap, kafkaAlone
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
		return fmt.Errorf("format Kafka's folder: %w\n%s", err, out)
	}
	t.launch = harness.Launch{
		Binary: "java",
		Args: append(strings.Fields(kafkaJava), "-Xmx"+heap, "-Xms"+heap,
			"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", jars, "kafka.Kafka", config),
		Ready:    func() error { return namesABroker(addr) },
		StopCode: 128 + int(syscall.SIGTERM),
	}
	return nil
}

// namesABroker asks Kafka whether it serves.
func namesABroker(addr string) error {
	c, err := harness.Dial(addr)
	if err != nil {
		return err
	}
	answer, err := c.Do(kmsg.NewPtrMetadataRequest())
	if m, ok := answer.(*kmsg.MetadataResponse); ok && len(m.Brokers) == 0 {
		err = errors.Join(err, errors.New("its metadata names no broker"))
	}
	return errors.Join(err, c.Close())
}
