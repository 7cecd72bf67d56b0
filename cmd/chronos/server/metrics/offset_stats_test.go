package metrics

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
)

// groupsOf visits groups as a coordinator does.
func groupsOf(all ...groups.GroupStats) func(visit func(groups.GroupStats)) {
	return func(visit func(groups.GroupStats)) {
		for _, g := range all {
			visit(g)
		}
	}
}

func groupWith(id string, members int, committed ...groups.CommittedOffset) groups.GroupStats {
	return groups.GroupStats{
		ID: id, Members: members, OffsetCount: len(committed), Offsets: slices.Values(committed),
	}
}

// at returns an offset that was committed by topic name, without a topic ID.
func at(topic string, partition int32, offset int64) groups.CommittedOffset {
	return groups.CommittedOffset{Topic: topic, Partition: partition, Offset: offset}
}

func TestOffsetStats(t *testing.T) {
	orders := TopicOffsets{name: "orders", id: [16]byte{1}, partitions: []offsetRange{
		{start: 3, end: 10}, {end: 20}, {offline: true},
	}}
	old, now := at("orders", 1, 2), at("orders", 0, 4)
	old.TopicID, now.TopicID = groups.TopicID{9}, groups.TopicID{1}
	got := CountOffsets([]TopicOffsets{orders}, groupsOf(
		groupWith("billing", 2, now, at("orders", 1, 21), at("orders", 2, 7), at("orders", 3, 1), at("gone", 0, 1)),
		groupWith("a,b\xff", 0, old, at("orders", 0, 10)),
	))
	s := Snapshot{Node: 3, Address: "127.0.0.1:9092", Offsets: got}
	text := scrape(t, New(func() Snapshot { return s }))
	const unknown = "chronos_group_unknown_lag_partitions{"
	if strings.Count(text, unknown) != 1 || !strings.Contains(text, unknown+`group="billing"} 1`) {
		t.Errorf("the partitions with an unknown lag are %v, want one of billing", got.unknownConsumerLags)
	}
	var lines []string
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "kafka_") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	want := []string{
		`kafka_broker_info{address="127.0.0.1:9092",id="3"} 1`,
		`kafka_brokers 1`,
		`kafka_consumergroup_current_offset{consumergroup="a,b�",partition="0",topic="orders"} 10`,
		`kafka_consumergroup_current_offset{consumergroup="billing",partition="0",topic="orders"} 4`,
		`kafka_consumergroup_current_offset{consumergroup="billing",partition="1",topic="orders"} 21`,
		`kafka_consumergroup_current_offset{consumergroup="billing",partition="2",topic="orders"} 7`,
		`kafka_consumergroup_current_offset_sum{consumergroup="a,b�",topic="orders"} 10`,
		`kafka_consumergroup_current_offset_sum{consumergroup="billing",topic="orders"} 32`,
		`kafka_consumergroup_lag{consumergroup="a,b�",partition="0",topic="orders"} 0`,
		`kafka_consumergroup_lag{consumergroup="billing",partition="0",topic="orders"} 6`,
		`kafka_consumergroup_lag{consumergroup="billing",partition="1",topic="orders"} 0`,
		`kafka_consumergroup_lag_sum{consumergroup="a,b�",topic="orders"} 0`,
		`kafka_consumergroup_lag_sum{consumergroup="billing",topic="orders"} 6`,
		`kafka_consumergroup_members{consumergroup="a,b�"} 0`,
		`kafka_consumergroup_members{consumergroup="billing"} 2`,
		`kafka_topic_partition_current_offset{partition="0",topic="orders"} 10`,
		`kafka_topic_partition_current_offset{partition="1",topic="orders"} 20`,
		`kafka_topic_partition_in_sync_replica{partition="0",topic="orders"} 1`,
		`kafka_topic_partition_in_sync_replica{partition="1",topic="orders"} 1`,
		`kafka_topic_partition_in_sync_replica{partition="2",topic="orders"} 0`,
		`kafka_topic_partition_leader{partition="0",topic="orders"} 3`,
		`kafka_topic_partition_leader{partition="1",topic="orders"} 3`,
		`kafka_topic_partition_leader{partition="2",topic="orders"} -1`,
		`kafka_topic_partition_leader_is_preferred{partition="0",topic="orders"} 1`,
		`kafka_topic_partition_leader_is_preferred{partition="1",topic="orders"} 1`,
		`kafka_topic_partition_leader_is_preferred{partition="2",topic="orders"} 0`,
		`kafka_topic_partition_oldest_offset{partition="0",topic="orders"} 3`,
		`kafka_topic_partition_oldest_offset{partition="1",topic="orders"} 0`,
		`kafka_topic_partition_replicas{partition="0",topic="orders"} 1`,
		`kafka_topic_partition_replicas{partition="1",topic="orders"} 1`,
		`kafka_topic_partition_replicas{partition="2",topic="orders"} 1`,
		`kafka_topic_partition_under_replicated_partition{partition="0",topic="orders"} 0`,
		`kafka_topic_partition_under_replicated_partition{partition="1",topic="orders"} 0`,
		`kafka_topic_partition_under_replicated_partition{partition="2",topic="orders"} 1`,
		`kafka_topic_partitions{topic="orders"} 3`,
	}
	if !slices.Equal(lines, want) {
		t.Errorf("scraped\n%s\nwant\n%s", strings.Join(lines, "\n"), strings.Join(want, "\n"))
	}
}

// TestOffsetStatsAreBounded checks that clients cannot create unlimited series by creating groups
// and topics, and that the sums include all values.
func TestOffsetStatsAreBounded(t *testing.T) {
	const topicCount, partitionCount, groupCount, lag = 150, 60, 300, 3
	topics := make([]TopicOffsets, topicCount)
	for i := range topics {
		topics[i].name = fmt.Sprintf("t%03d", i)
		for range partitionCount {
			topics[i].partitions = append(topics[i].partitions, offsetRange{end: batch.Offset(lag)})
		}
	}
	var all []groups.GroupStats
	for i := range groupCount {
		var committed []groups.CommittedOffset
		for p := range int32(partitionCount) {
			committed = append(committed, at(topics[i%topicCount].name, p, 0))
		}
		all = append(all, groupWith(fmt.Sprintf("g%03d", groupCount-i), 1, committed...))
	}
	f := CountOffsets(topics, groupsOf(all...))
	for _, one := range []struct {
		name  string
		got   samples
		limit int
		total float64
	}{
		{"partitions", f.partitions, replication.TopicMetricsMax + 1, topicCount * partitionCount},
		{"newest", f.newest, partitionSeriesMax + replication.TopicMetricsMax + 1, topicCount * partitionCount * lag},
		{"members", f.members, groupSeriesMax + 1, groupCount},
		{
			"lag", f.lag, partitionSeriesMax + (groupSeriesMax+1)*(replication.TopicMetricsMax+1),
			groupCount * partitionCount * lag,
		},
		{
			"lagSum", f.lagSum, (groupSeriesMax + 1) * (replication.TopicMetricsMax + 1),
			groupCount * partitionCount * lag,
		},
	} {
		sum := 0.0
		for value := range maps.Values(one.got) {
			sum += value
		}
		if len(one.got) > one.limit || sum != one.total {
			t.Errorf("%s: %d series, at most %d; their sum is %v, want %v",
				one.name, len(one.got), one.limit, sum, one.total)
		}
	}
	// The first groups by name get their own series, regardless of the visiting order.
	if f.members["g001"] != 1 || f.members["g100"] != 1 || f.members["g101"] != 0 || f.members[others] != 200 {
		t.Errorf("the groups with series of their own are %v", slices.Sorted(maps.Keys(f.members)))
	}
	if label := groupLabel(strings.Repeat("ä", 1000)); len(label) > groupLabelBytesMax+6 {
		t.Errorf("the label of a long id has %d bytes", len(label))
	}
}

func TestLagBelowTheStart(t *testing.T) {
	orders := TopicOffsets{name: "orders", partitions: []offsetRange{{start: 70, end: 100}}}
	got := CountOffsets([]TopicOffsets{orders}, groupsOf(groupWith("billing", 0, at("orders", 0, 40))))
	for _, lag := range []samples{got.lag, got.lagSum} {
		if !slices.Equal(slices.Collect(maps.Values(lag)), []float64{30}) {
			t.Errorf("the lag is %v, want the 30 records that are still in the log", lag)
		}
	}
}
