package java

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// unbilledRecords is how many records of each partition the group billing leaves unread in Kafka.
const unbilledRecords = 8

// controlHeaders are headers on which ChronosDB would act: it would delay, repeat, replace, cancel, drop, change or
// reject their records.
var controlHeaders = [][]string{
	{"chronos-schedule-delay", "1h"},
	{"chronos-schedule-delay", "1ms"},
	{"chronos-schedule-ts", "1700000000000"},
	{"Chronos_Delay", "1h"},
	{"chronos-schedule-every", "1s"},
	{"chronos-schedule-cron", "* * * * *", "chronos-schedule-id", "report"},
	{"chronos-schedule-delay", "2h", "chronos-schedule-id", "report"},
	{"chronos-schedule-cancel", "report"},
	{"chronos-schedule-delay", "soon"},
	{"chronos-shedule-delay", "1h"},
	{"chronos-message-id", "order-1"},
	{"chronos-message-id", "order-1"},
	{"chronos-message-id", ""},
}

// TestMigrationWithMirrorMaker follows docs/kafka/migrate.md, with the page's own settings and commands, from
// Apache Kafka to a secured ChronosDB and back.
func TestMigrationWithMirrorMaker(t *testing.T) {
	harness.Parallel(t)
	m := newMigration(t)
	m.prepareChronos()
	m.fillKafka()

	stop := m.startMirrorMaker(false)
	m.awaitCopy(m.kafka, m.chronos, "orders")
	m.awaitFinished(m.chronos, "billing")
	m.changeKafkaWhileMirroring()
	m.cutOver(stop)
	m.goBack()
}

// prepareChronos follows the steps that precede the start of MirrorMaker, on a server that already schedules.
func (m *migration) prepareChronos() {
	m.shell("chronos topic create reminders")
	m.shell(m.snippet("# Keep scheduling on"))
	m.shell(m.snippet("# Create the user"))
	m.restartChronos(strings.ReplaceAll("\n"+m.snippet("# chronosdb.yaml"), "\n   ", "\n"))

	m.chronos.produce("reminders", 0, "chronos-schedule-delay", "1ms", "chronos-message-id", "reminder-1",
		"chronos-schedule-id", "reminder")
	m.delivery = m.awaitDelivery("reminders", 0)
}

// fillKafka writes a topic, and lets the group billing read it.
func (m *migration) fillKafka() {
	m.kafka.createTopic("orders", map[string]*string{
		"retention.ms": new("2592000000"), "segment.ms": new("3600000"), "message.timestamp.type": new("CreateTime"),
	})
	m.kafka.produceAborted("orders")
	m.writeOrders("orders")
	m.billed = m.kafka.consume("billing", "orders", m.kafka.mustRead("orders"), nil)
}

// writeOrders writes plain records, records with control headers, and a delivery of ChronosDB to each partition.
func (m *migration) writeOrders(topic string) {
	var forwarded []string
	for _, h := range m.delivery.Headers {
		forwarded = append(forwarded, h.Key, string(h.Value))
	}
	for partition := range int32(mirroredPartitions) {
		for _, headers := range slices.Concat(make([][]string, 5), controlHeaders, [][]string{forwarded, forwarded}) {
			m.kafka.produce(topic, partition, headers...)
		}
	}
}

// changeKafkaWhileMirroring checks that records stay unchanged after a config sync, and in a topic that appears later.
func (m *migration) changeKafkaWhileMirroring() {
	// With this config, a sync that reset ChronosDB's own configs would show.
	m.shell("chronos topic alter orders --config chronos.dedup.ttl.ms=60000")
	_, err := m.kafka.admin.AlterTopicConfigs(m.t.Context(), []kadm.AlterConfig{
		{Op: kadm.SetConfig, Name: "retention.ms", Value: new("5184000000")}, {Op: kadm.DeleteConfig, Name: "segment.ms"},
	}, "orders")
	must(m.t, err)
	m.kafka.createTopic("orders-eu", nil)
	m.writeOrders("orders-eu")
	m.awaitConfigs(m.chronos, "orders", map[string]string{
		"retention.ms": "5184000000", "segment.ms": "604800000", "chronos.dedup.ttl.ms": "60000",
		"chronos.schedule.enable": "false", "chronos.dedup.enable": "false",
	})
	m.writeOrders("orders")
	m.awaitCopy(m.kafka, m.chronos, "orders-eu")
}

// cutOver moves two groups to ChronosDB: billing has read a part of the topic, and billing-audit all of it.
func (m *migration) cutOver(stopMirrorMaker func()) {
	copied := m.awaitCopy(m.kafka, m.chronos, "orders")
	maps.Copy(m.billed, m.kafka.consume("billing", "orders", copied.withoutLast(unbilledRecords), m.billed))
	audited := m.kafka.consume("billing-audit", "orders", copied, nil)
	progress := m.shell(m.snippet("# Show the progress"))
	for partition, records := range copied {
		want := fmt.Sprintf(`"partition":%d,"topic":"orders"}] {"offset":%d}`, partition, records[len(records)-1].Offset)
		if !strings.Contains(progress, want) {
			m.t.Errorf("the progress lacks %s:\n%s", want, progress)
		}
	}
	m.awaitFinished(m.chronos, "billing-audit")
	m.shell(m.snippet("# Show the group"))
	stopMirrorMaker()
	m.shell(m.snippet("# Turn scheduling on"))
	m.restartChronos("")
	m.shell(m.snippet("# Clean up"))
	m.awaitCopy(m.kafka, m.chronos, "orders")
	m.awaitCopy(m.kafka, m.chronos, "orders-eu")
	if pending, err := m.server.Metrics().Sum("chronos_pending_records"); pending != 0 || err != nil {
		m.t.Errorf("%v copied records are pending (%v)", pending, err)
	}

	m.chronos.produce("orders", 0, "chronos-schedule-delay", "1h")
	m.chronos.produce("orders", 0, "chronos-schedule-delay", "1ms")
	m.awaitDelivery("orders", len(copied[0]))
	m.chronos.produce("orders", 1)
	all := m.chronos.mustRead("orders")
	again := m.chronos.consume("billing", "orders", all, m.billed)
	for _, records := range all {
		if first := string(records[0].Value); again[first] {
			m.t.Errorf("billing started again at %s", first)
		}
	}
	if read := m.chronos.consume("billing-audit", "orders", all, audited); len(read) != 2 {
		m.t.Errorf("billing-audit read %v, want only the two records since the cut-over", slices.Collect(maps.Keys(read)))
	}
}

// goBack mirrors a topic that has chronos.* configs, a delivery and a pending record to Kafka.
func (m *migration) goBack() {
	deleted, err := m.kafka.admin.DeleteTopics(m.t.Context(), "orders", "orders-eu")
	must(m.t, errors.Join(err, deleted.Error()))
	m.kafka = newSite(m.t, "kafka-again", m.kafka.addr, nil) // The old clients remember the deleted topics.
	stop := m.startMirrorMaker(true)
	m.awaitCopy(m.chronos, m.kafka, "orders")
	m.awaitConfigs(m.kafka, "orders", map[string]string{"retention.ms": "5184000000"})
	m.awaitFinished(m.kafka, "billing")
	stop()
	var want topicRecords
	for partition := range want {
		want[partition] = append(want[partition], m.kafka.produce("orders", int32(partition)))
	}
	if read := m.kafka.consume("billing", "orders", want, nil); len(read) != len(want) {
		m.t.Errorf("back on Kafka, billing read %v, want only:\n%s", slices.Collect(maps.Keys(read)), want)
	}
}

// awaitCopy waits until a topic has the same records in both clusters, and returns those of the source.
func (m *migration) awaitCopy(source, target *site, topic string) topicRecords {
	m.t.Helper()
	want := source.mustRead(topic)
	m.await(func() error {
		got, err := target.read(topic)
		if err == nil && got.String() != want.String() {
			err = fmt.Errorf("the copy of %s has:\n%swant:\n%s", topic, got, want)
		}
		return err
	})
	return want
}

// awaitDelivery returns the record at an index of partition 0 in ChronosDB, which must be a delivery.
func (m *migration) awaitDelivery(topic string, index int) *kgo.Record {
	m.t.Helper()
	var records topicRecords
	m.await(func() (err error) {
		if records, err = m.chronos.read(topic); err == nil && len(records[0]) <= index {
			err = fmt.Errorf("%s has no delivery yet", topic)
		}
		return err
	})
	record := records[0][index]
	if !slices.ContainsFunc(record.Headers, func(h kgo.RecordHeader) bool { return h.Key == "chronos-position" }) {
		m.t.Fatalf("%s did not schedule the record:\n%s", topic, records)
	}
	return record
}

func (m *migration) awaitConfigs(s *site, topic string, want map[string]string) {
	m.t.Helper()
	m.await(func() error {
		described, err := s.admin.DescribeTopicConfigs(m.t.Context(), topic)
		if err != nil {
			return err
		}
		got := map[string]string{}
		for _, config := range described[0].Configs {
			if _, isWanted := want[config.Key]; isWanted {
				got[config.Key] = config.MaybeValue()
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("%s has the configs %v, want %v", topic, got, want)
		}
		return nil
	})
}

// awaitFinished waits until a group's offsets are beyond the last records of orders.
func (m *migration) awaitFinished(s *site, group string) {
	m.t.Helper()
	all := s.mustRead("orders")
	m.await(func() error {
		offsets, err := s.admin.FetchOffsets(m.t.Context(), group)
		if err != nil {
			return err
		}
		for _, records := range all {
			last := records[len(records)-1]
			if offset, _ := offsets.Lookup("orders", last.Partition); offset.At <= last.Offset {
				return fmt.Errorf("%s is at offset %d in partition %d, whose last record is at %d",
					group, offset.At, last.Partition, last.Offset)
			}
		}
		return nil
	})
}
