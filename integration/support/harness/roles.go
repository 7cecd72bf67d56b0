package harness

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Settings for querying brokers about leaders and coordinators.
const (
	queryTimeout    = 2 * time.Second
	metadataVersion = 12
)

// CoordinatorKind is the key type of a FindCoordinator request.
type CoordinatorKind int8

// The values match Kafka's.
const (
	GroupCoordinator CoordinatorKind = iota
	TxnCoordinator
)

// Metadata requests the metadata of topics from one broker. No topics means all topics.
func Metadata(addr string, topics ...string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = metadataVersion
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	return RoundTrip[*kmsg.MetadataResponse](addr, req, queryTimeout)
}

// Leader returns the node that leads a partition.
func (c *Cluster) Leader(topic string, partition int32) int32 {
	c.tb.Helper()
	return c.awaitMajority("the leader of "+topic, func(addr string) (int32, error) {
		m, err := Metadata(addr, topic)
		if err != nil {
			return 0, err
		}
		for _, p := range m.Topics[0].Partitions {
			if p.Partition == partition {
				return p.Leader, nil
			}
		}
		return 0, fmt.Errorf("%s knows no partition %d", addr, partition)
	})
}

// Controller returns the leader of the metadata Raft group.
func (c *Cluster) Controller() int32 {
	c.tb.Helper()
	return c.awaitMajority("the controller", func(addr string) (int32, error) {
		m, err := Metadata(addr)
		if err != nil {
			return 0, err
		}
		return m.ControllerID, nil
	})
}

// Coordinator returns the node that coordinates a group or a transactional ID.
func (c *Cluster) Coordinator(kind CoordinatorKind, key string) int32 {
	c.tb.Helper()
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version, req.CoordinatorType, req.CoordinatorKey = 3, int8(kind), key
	return c.awaitMajority("the coordinator of "+key, func(addr string) (int32, error) {
		found, err := RoundTrip[*kmsg.FindCoordinatorResponse](addr, req, queryTimeout)
		if err != nil {
			return 0, err
		}
		return found.NodeID, kerr.ErrorForCode(found.ErrorCode)
	})
}

// awaitMajority waits until a majority of the brokers name the same running node, and returns it.
func (c *Cluster) awaitMajority(what string, query func(addr string) (int32, error)) (node int32) {
	c.tb.Helper()
	err := Eventually(testenv.Patience, func() (failed error) {
		votes := map[int32]int{}
		for _, s := range c.running() {
			named, err := query(s.addr)
			if err != nil {
				failed = errors.Join(failed, err)
				continue
			}
			votes[named]++
			if 2*votes[named] > len(c.Nodes()) && named > 0 && c.Broker(named).isRunning() {
				node = named
				return nil
			}
		}
		return errors.Join(fmt.Errorf("votes by node: %v", votes), failed)
	})
	if err != nil {
		c.tb.Fatalf("the brokers do not agree on %s: %v", what, err)
	}
	return node
}

// AwaitInSync waits until every broker reports a leader and a full ISR for every partition.
func (c *Cluster) AwaitInSync() {
	c.tb.Helper()
	c.awaitInSync(func(p *kmsg.MetadataResponseTopicPartition) bool { return p.Leader >= 0 })
}

// AwaitPreferred is like AwaitInSync, but also waits until the preferred replicas lead. After that,
// only a fault moves leadership. Until then it may move even in a new cluster, because any member
// can win a Raft group's first election.
func (c *Cluster) AwaitPreferred() {
	c.tb.Helper()
	c.awaitInSync(func(p *kmsg.MetadataResponseTopicPartition) bool {
		return slices.Index(p.Replicas, p.Leader) == 0
	})
}

func (c *Cluster) awaitInSync(leaderOK func(*kmsg.MetadataResponseTopicPartition) bool) {
	c.tb.Helper()
	err := Eventually(testenv.Patience, func() error {
		for _, s := range c.members() {
			s.mustBeUp()
			if err := allInSync(s.addr, leaderOK); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		c.tb.Fatalf("not in sync after %s: %v", testenv.Patience, err)
	}
}

func allInSync(addr string, leaderOK func(*kmsg.MetadataResponseTopicPartition) bool) error {
	m, err := Metadata(addr)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if !leaderOK(&p) || len(p.ISR) < len(p.Replicas) {
				return fmt.Errorf("%s reports partition %d of %s with leader %d, ISR %v and replicas %v",
					addr, p.Partition, *t.Topic, p.Leader, p.ISR, p.Replicas)
			}
		}
	}
	return nil
}

func (c *Cluster) running() (all []*Server) {
	for _, s := range c.members() {
		if s.isRunning() {
			all = append(all, s)
		}
	}
	return all
}

func (s *Server) isRunning() bool { return s.process != nil && !s.isPaused }
