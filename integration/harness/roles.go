package harness

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Bounds of asking brokers who does what.
const (
	askTimeout  = 2 * time.Second
	askEvery    = 50 * time.Millisecond
	agreeMax    = 30 * time.Second
	metadataAsk = 12 // the version
)

// CoordinatorKind says what a coordinator is of.
type CoordinatorKind int8

// The kinds, by Kafka's numbers.
const (
	OfGroup CoordinatorKind = iota
	OfTransaction
)

// Eventually tries until there is no error, and returns the last one when the time is over.
func Eventually(within time.Duration, try func() error) error {
	for deadline := time.Now().Add(within); ; time.Sleep(askEvery) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// Metadata asks one broker about topics; about all without any.
func Metadata(addr string, topics ...string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = metadataAsk
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	return Ask[*kmsg.MetadataResponse](addr, req, askTimeout)
}

// Leader returns the node that leads a partition.
func (c *Cluster) Leader(topic string, partition int32) int32 {
	c.tb.Helper()
	return c.agreed("the leader of "+topic, func(addr string) (int32, error) {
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

// Controller returns the node that leads the metadata.
func (c *Cluster) Controller() int32 {
	c.tb.Helper()
	return c.agreed("the metadata's leader", func(addr string) (int32, error) {
		m, err := Metadata(addr)
		if err != nil {
			return 0, err
		}
		return m.ControllerID, nil
	})
}

// Coordinator returns the node that has a group, or a transactional id.
func (c *Cluster) Coordinator(kind CoordinatorKind, key string) int32 {
	c.tb.Helper()
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.Version, req.CoordinatorType, req.CoordinatorKey = 3, int8(kind), key
	return c.agreed("the coordinator of "+key, func(addr string) (int32, error) {
		found, err := Ask[*kmsg.FindCoordinatorResponse](addr, req, askTimeout)
		if err != nil {
			return 0, err
		}
		return found.NodeID, kerr.ErrorForCode(found.ErrorCode)
	})
}

// agreed returns the node that most brokers name, once that is one which runs.
func (c *Cluster) agreed(what string, ask func(addr string) (int32, error)) (node int32) {
	c.tb.Helper()
	err := Eventually(agreeMax, func() (failed error) {
		votes := map[int32]int{}
		for _, s := range c.running() {
			named, err := ask(s.addr)
			if err != nil {
				failed = errors.Join(failed, err)
				continue
			}
			votes[named]++
			if 2*votes[named] > len(c.Brokers) && named > 0 && c.Broker(named).runs() {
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

// AwaitInSync waits until each broker says of each partition that all its replicas are in sync.
func (c *Cluster) AwaitInSync() {
	c.tb.Helper()
	c.awaitInSync(func(p *kmsg.MetadataResponseTopicPartition) bool { return p.Leader >= 0 })
}

// AwaitPreferred also waits until the preferred replicas lead. Then no lead moves but by a fault.
// Before that one may, in a new cluster too: the first election of a group can go to any member.
func (c *Cluster) AwaitPreferred() {
	c.tb.Helper()
	c.awaitInSync(func(p *kmsg.MetadataResponseTopicPartition) bool {
		return slices.Index(p.Replicas, p.Leader) == 0
	})
}

func (c *Cluster) awaitInSync(isLedWell func(*kmsg.MetadataResponseTopicPartition) bool) {
	c.tb.Helper()
	err := Eventually(agreeMax, func() error {
		for _, s := range c.Brokers {
			s.mustBeUp()
			if err := allInSync(s.addr, isLedWell); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		c.tb.Fatalf("not in sync after %s: %v", agreeMax, err)
	}
}

func allInSync(addr string, isLedWell func(*kmsg.MetadataResponseTopicPartition) bool) error {
	m, err := Metadata(addr)
	if err != nil {
		return err
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if !isLedWell(&p) || len(p.ISR) < len(p.Replicas) {
				return fmt.Errorf("%s says that partition %d of %s has the leader %d, and %v of %v in sync",
					addr, p.Partition, *t.Topic, p.Leader, p.ISR, p.Replicas)
			}
		}
	}
	return nil
}

func (c *Cluster) running() (all []*Server) {
	for _, s := range c.Brokers {
		if s.runs() {
			all = append(all, s)
		}
	}
	return all
}

func (s *Server) runs() bool { return s.process != nil && !s.isPaused }
