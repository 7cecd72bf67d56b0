package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// This file has the events of TestApplications.

const (
	// moveOnMax is how long a broker that is cut off from the others may keep its clients.
	moveOnMax = 15 * time.Second
	// refuseFor is enough for several retries, and ends while the producers still rush.
	refuseFor = time.Second
	// leaderlessFor exceeds the time for which a batch with IDs waits for another partition's leader.
	leaderlessFor = 7 * time.Second
	// unansweredFor is shorter than an election timeout.
	unansweredFor = 200 * time.Millisecond
	// giveUpAfter is the delivery timeout of impatient producers.
	giveUpAfter = 3 * time.Second
	// By default, franz-go and Java abandon a request within 30 s, and librdkafka after a minute.
	abandonedAfter, frozenMax = 31 * time.Second, 65 * time.Second
)

func (s *stage) awaitStall(least time.Duration) {
	s.Helper()
	s.Await(func() error { return s.load.CheckStalled(least) })
}

// awaitFailover waits until the other brokers name a new leader, and then starts more clients.
func (s *stage) awaitFailover() {
	s.Helper()
	for _, node := range othersThan(s.victim) {
		s.Await(func() error {
			m, err := harness.Metadata(s.Broker(node).Addr(), orders)
			if err != nil {
				return err
			}
			for _, p := range m.Topics[0].Partitions {
				if p.Leader < 0 || p.Leader == s.victim {
					return fmt.Errorf("V: broker %d names %d as the leader of partition %d", node, p.Leader, p.Partition)
				}
			}
			return nil
		})
	}
	s.LogStep("the other brokers lead")
	s.joinPartition()
}

func restartBroker(s *stage) {
	s.load.Rush()
	s.Broker(s.victim).Stop()
	s.Broker(s.victim).Up()
}

// killBroker sometimes freezes the followers first, so that the leader dies with batches that it
// has replicated but not acknowledged.
func killBroker(s *stage) {
	var frozen []int32
	if s.round%2 == 0 {
		frozen = othersThan(s.victim)
	}
	s.load.Rush()
	for _, node := range frozen {
		s.Broker(node).Pause()
	}
	if len(frozen) > 0 {
		s.awaitStall(unansweredFor)
	}
	s.Broker(s.victim).Kill()
	for _, node := range frozen {
		s.Broker(node).Resume()
	}
	s.awaitFailover()
	s.awaitClients(time.Now())
	s.Broker(s.victim).Up()
}

// silenceBroker freezes a broker, which then either goes on with its old requests or restarts.
func silenceBroker(s *stage) {
	s.load.Rush()
	s.Broker(s.victim).Pause()
	s.awaitFailover()
	s.awaitStall(*hold)
	if s.round%2 == 0 {
		s.Broker(s.victim).Resume()
	} else {
		s.Broker(s.victim).Restart()
	}
}

// outlastRequests freezes a broker until its clients have abandoned their requests and sent them to
// the new leaders. The broker then reads the old requests.
func outlastRequests(s *stage) {
	s.load.ExpectFailedTransactions()
	s.load.Rush()
	s.Broker(s.victim).Pause()
	frozen := time.Now()
	s.awaitFailover()
	s.awaitStall(abandonedAfter)
	// A client may wait for the frozen broker twice in a row, which no server can prevent.
	err := harness.Eventually(frozenMax-time.Since(frozen), func() error { return s.load.CheckProgress(frozen) })
	s.LogStep("the broker resumes; clients that still wait: %v", err)
	s.load.Rush()
	s.Broker(s.victim).Resume()
}

func isolateBroker(s *stage) {
	s.network.Cut(s.victim, othersThan(s.victim)...)
	cut := time.Now()
	s.load.Rush()
	s.awaitFailover()
	err := harness.Eventually(moveOnMax-time.Since(cut), func() error { return s.load.CheckProgress(cut) })
	if err != nil {
		s.Errorf("%s after broker %d was cut off: %v", moveOnMax, s.victim, err)
	}
	s.LogStep("healed after %s", time.Since(cut).Round(time.Millisecond))
	s.network.Heal()
}

// movePartition moves a partition away from its leader.
func movePartition(s *stage) {
	to := slices.DeleteFunc(s.Nodes(), func(node int32) bool { return node == s.victim })
	s.load.Rush()
	s.Must(s.RetryAdmin(nil, func(ctx context.Context) error {
		moved, err := s.Admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{orders: {s.partition: to}})
		return errors.Join(err, moved.Error())
	}))
	s.Await(func() error {
		s.load.KeepRushing()
		moving, err := s.Admin.ListPartitionReassignments(s.Ctx, kadm.TopicsSet{orders: {s.partition: {}}})
		if len(moving.Sorted()) > 0 || s.Leader(orders, s.partition) == s.victim {
			return fmt.Errorf("V: partition %d has not moved: %v", s.partition, moving)
		}
		return err
	})
}

// addTopic writes to a topic that has just been created, and to one that its producers create.
func addTopic(s *stage) {
	created := fmt.Sprint("created-", s.round)
	s.createTopic(created, len(allPartitions), len(nodes))
	s.load.Rush()
	s.load.Join(created, allPartitions...)
	s.load.Join(fmt.Sprint("auto-created-", s.round), allPartitions...)
}

// addPartitions also grows a topic with one partition, whose IDs have needed no other broker.
func addPartitions(s *stage) {
	small := fmt.Sprint("small-", s.round)
	s.createTopic(small, 1, len(nodes))
	s.load.Join(small, 0)
	s.awaitClients(time.Time{})
	s.load.Rush()
	for topic, count := range map[string]int{small: len(nodes), orders: len(allPartitions) + s.round + 1} {
		s.Must(s.RetryAdmin(kerr.InvalidPartitions, func(ctx context.Context) error {
			grown, err := s.Admin.UpdatePartitions(ctx, count, topic)
			return errors.Join(err, grown.Error())
		}))
		// A client fails a record for a partition that its metadata lacks, without asking the leader.
		for _, addr := range s.Addrs() {
			s.Await(func() error {
				m, err := harness.Metadata(addr, topic)
				if err == nil && len(m.Topics[0].Partitions) < count {
					return fmt.Errorf("V: %s does not list the new partitions of %s", addr, topic)
				}
				return err
			})
		}
		s.load.Join(topic, int32(count-1), 0)
	}
}

// expireProducers waits until the partitions have forgotten the producers that wait for the rush. Every
// second time, the first batch after that is refused.
func expireProducers(s *stage) {
	sinceMs := time.Now().UnixMilli()
	s.Await(func() error {
		known, err := s.Admin.DescribeProducers(s.Ctx, kadm.TopicsSet{orders: nil})
		known.EachPartition(func(p kadm.DescribedProducersPartition) { err = errors.Join(err, p.Err) })
		known.EachProducer(func(p kadm.DescribedProducer) {
			if p.LastTimestamp < sinceMs {
				err = fmt.Errorf("a producer has not expired: %+v", p)
			}
		})
		return err
	})
	if s.round%2 == 0 {
		claimMessageIDs(s)
	} else {
		s.load.Rush()
	}
}

func claimMessageIDs(s *stage) {
	abort := s.load.Claim()
	s.load.Rush()
	s.awaitStall(refuseFor)
	abort()
}

// outlastProducers refuses a batch of each producer until some have closed and others have given up
// on it. The latter must go on in the same partition while the message IDs are still claimed.
func outlastProducers(s *stage) {
	impatient := s.load.JoinImpatient(giveUpAfter, orders, s.partition)
	desert := s.load.JoinDeserters(orders, s.partition)
	s.awaitClients(time.Time{})
	claimed := time.Now()
	abort := s.load.Claim()
	s.load.Rush()
	s.Await(func() error { return impatient.CheckGaveUp(claimed) })
	desert()
	s.LogStep("the producers have given up")
	gaveUp := time.Now()
	s.Await(func() error {
		s.load.KeepRushing()
		return impatient.CheckWentOn(gaveUp)
	})
	abort()
}

// configure sets a config of the topic until undo is called.
func (s *stage) configure(name, value string) (undo func()) {
	alter := func(change kadm.AlterConfig) {
		s.Must(s.RetryAdmin(nil, func(ctx context.Context) error {
			altered, err := s.Admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{change}, orders)
			for _, a := range altered {
				err = errors.Join(err, a.Err)
			}
			return err
		}))
	}
	alter(kadm.AlterConfig{Name: name, Value: &value})
	return func() { alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name}) }
}

func shrinkISR(s *stage) {
	defer s.configure("min.insync.replicas", "3")()
	s.stallWithout(othersThan(s.victim)[0], *hold)
}

func loseOnlyReplica(s *stage) { s.stallWithout(othersThan(s.victim)[0], leaderlessFor) }

func (s *stage) stallWithout(node int32, least time.Duration) {
	s.Broker(node).Stop()
	s.load.Rush()
	s.awaitStall(least)
	s.Broker(node).Up()
	s.load.Rush()
	s.AwaitInSync()
}

// fillDisks lets the brokers refuse records, while they still accept batches that only cancel.
func fillDisks(s *stage) {
	harness.FillUntil(s.T, func() error { return s.load.CheckStalled(*hold) }, s.disks...)
	s.load.Rush()
	harness.FillUntil(s.T, func() error { return s.load.CheckStalled(*hold + refuseFor) }, s.disks...)
	for _, disk := range s.disks {
		disk.DropBallast()
	}
}

func throttle(s *stage) {
	alter := func(op kadm.AlterClientQuotaOp) {
		s.Must(s.RetryAdmin(nil, func(ctx context.Context) error {
			altered, err := s.Admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{
				{Entity: kadm.ClientQuotaEntity{{Type: "client-id"}}, Ops: []kadm.AlterClientQuotaOp{op}},
			})
			for _, a := range altered {
				err = errors.Join(err, a.Err)
			}
			return err
		}))
	}
	alter(kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Value: 300})
	s.load.Rush()
	s.awaitStall(refuseFor)
	alter(kadm.AlterClientQuotaOp{Key: "producer_byte_rate", Remove: true})
}

func limitPending(s *stage) { s.refuse("chronos.schedule.max.pending", "1", `(?i)policy.?violation`) }

// limitBatchSize leaves room for any one record. The Java client splits a batch that is too large.
func limitBatchSize(s *stage) { s.refuse("max.message.bytes", "300", `(?i)too.?large`) }

// refuse sets a limit whose errors reach the applications.
func (s *stage) refuse(config, value, errorPattern string) {
	s.load.ExpectRefusals(errorPattern)
	defer s.configure(config, value)()
	s.load.Rush()
	until := time.Now().Add(refuseFor)
	s.Await(func() error { return s.load.CheckRefused(until) })
}
