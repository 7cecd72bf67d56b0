package api

import (
	"encoding/json"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// topicState returns the state of a topic's scheduled deliveries as read-only configs. It computes
// only the entries in names: counting takes a request to each partition leader, and tools that copy
// or compare all configs of a topic must not see values that change by themselves. The counts are
// omitted if the client lacks Describe, which the HTTP API requires for the same counts. If a
// partition is unavailable, only a pause of the others is reported.
func (s *Service) topicState(c *call, topic string, names []string) []configEntry {
	out := s.remoteState(c, topic, names)
	add := func(name string, value int64, doc string) {
		out = append(out, configEntry{
			name: name, value: strconv.FormatInt(value, 10), doc: doc, kind: metadata.ConfigLong,
			source: kmsg.ConfigSourceDefaultConfig, readOnly: true,
		})
	}
	if slices.Contains(names, metadata.StateTime) {
		add(metadata.StateTime, int64(s.o.Replicas.ClockState().Server),
			"The time from which this broker computes due times, in Unix milliseconds.")
	}
	if !slices.Contains(names, metadata.StatePending) &&
		!slices.Contains(names, metadata.StatePaused) {
		return out
	}
	if c.authorize(acl.Describe, acl.OfTopic(topic)) != nil {
		return out
	}
	counts, err := s.o.Replicas.CountPending(c.ctx, topic)
	var pending, paused int64
	isExact := err == nil
	for _, c := range counts {
		pending += c.Pending
		isExact = isExact && !c.IsLagging
		if c.Paused {
			paused++
		}
	}
	if isExact {
		add(metadata.StatePending, pending, "The number of pending records.")
	}
	if err == nil || paused > 0 {
		add(metadata.StatePaused, paused, "The number of partitions whose deliveries are paused.")
	}
	return out
}

// remoteState needs the permission of DescribeLogDirs, because it has sizes and can name the store.
func (s *Service) remoteState(c *call, topic string, names []string) []configEntry {
	if !slices.Contains(names, metadata.StateRemote) || !c.may(acl.Describe, acl.OfCluster()) {
		return nil
	}
	value, _ := json.Marshal(s.o.Replicas.RemoteReports(topic)) // It has only numbers and strings.
	return remoteEntries(value)
}

// remoteEntries repeats the entry, because the reports of 200 partitions can fill a string.
func remoteEntries(value []byte) (all []configEntry) {
	for part := range slices.Chunk(value, stringBytesMax) {
		all = append(all, configEntry{
			name: metadata.StateRemote, value: string(part), kind: metadata.ConfigString,
			doc:    "The sizes and uploads of the tiered partitions that this broker leads.",
			source: kmsg.ConfigSourceDefaultConfig, readOnly: true,
		})
	}
	return all
}
