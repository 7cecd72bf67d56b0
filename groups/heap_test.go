package groups

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// The estimates in package memory must match the real heap usage of groups.
func TestAccountFollowsTheHeap(t *testing.T) {
	seeds.Long(t)
	for _, tt := range []struct {
		name   string
		groups int
		make   func(c *Coordinator, group string)
	}{
		{"one offset", 4000, committing(1, 1, 0)},
		{"eight partitions", 4000, committing(1, 8, 0)},
		{"hundred partitions", 500, committing(1, 100, 0)},
		{"thousand partitions", 50, committing(1, 1000, 0)},
		{"nine topics", 2000, committing(9, 1, 0)},
		{"metadata", 100, committing(1, 200, 4096)},
		{"offset in a transaction", 4000, committingInTransaction},
		{"id without a member", 4000, joining(1, 100, true)},
		{"one member", 4000, joining(1, 100, false)},
		{"five members", 1000, joining(5, 100, false)},
		{"large subscription", 50, joining(1, 100_000, false)},
		{"one consumer", 2000, beating(1, 1)},
		{"five consumers", 1000, beating(5, 1)},
		{"consumer of hundred topics", 500, beating(1, 100)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			account := memory.NewAccount(1<<30, nil)
			c, err := Open(Options{
				Memory: account, InitialRebalanceDelay: -1,
				OpenLog: func(int32) (coordinator.Log, error) { return &discardLog{}, nil },
			})
			wantErr(t, err, nil)
			defer c.Close()
			<-c.Ready()
			coordinatortest.WantHeap(t, account, tt.groups, func(i int) {
				tt.make(c, fmt.Sprint("group-", i))
			})
		})
	}
}

// committing creates a group that has only offsets.
func committing(topics, partitions, metadataBytes int) func(c *Coordinator, group string) {
	return func(c *Coordinator, group string) {
		r := CommitRequest{GroupID: group, Generation: -1, RetentionMs: -1}
		for i := range topics {
			topic := CommitTopic{Topic: fmt.Sprint("topic-", i)}
			for p := range partitions {
				topic.Partitions = append(topic.Partitions, CommitPartition{
					Partition: int32(p), Metadata: strings.Repeat("m", metadataBytes),
				})
			}
			r.Topics = append(r.Topics, topic)
		}
		done := make(chan struct{})
		c.Commit(r, func(CommitResponse) { close(done) })
		<-done
	}
}

// discardLog is a transactional log that discards all records.
type discardLog struct{ coordinatortest.DiscardLog }

func (l *discardLog) AppendInTransaction(
	_ *TxnCommitRequest, records []coordinator.Record,
) (coordinator.Pending, error) {
	return l.Append(records)
}

func (l *discardLog) EndTransaction(Marker) (coordinator.Pending, error) { return l.Append(nil) }

func (l *discardLog) ReplayEntries(func(e *Entry) error) error { return nil }

// committingInTransaction makes a group with an offset of a transaction that does not end.
func committingInTransaction(c *Coordinator, group string) {
	r := txnRequest(producer, 1)
	r.GroupID = group
	done := make(chan struct{})
	c.CommitInTransaction(r, func(CommitResponse) { close(done) })
	<-done
}

// joining creates a classic group with members, or with only pending member IDs.
func joining(members, subscriptionBytes int, isPending bool) func(c *Coordinator, group string) {
	return func(c *Coordinator, group string) {
		for i := range members {
			r := joinRequest(group, "")
			r.ClientID, r.ClientHost = fmt.Sprint("client-", i), fmt.Sprint("/10.0.0.", i)
			r.Protocols = []Protocol{{"range", make([]byte, subscriptionBytes)}}
			r.SessionTimeout, r.RequireKnownMember = time.Minute, isPending
			c.Join(r, func(JoinResponse) {})
		}
	}
}

// beating creates a group that uses the consumer protocol.
func beating(members, topics int) func(c *Coordinator, group string) {
	return func(c *Coordinator, group string) {
		for i := range members {
			r := consumer.HeartbeatRequest{
				RebalanceTimeout: time.Minute, Owned: []assignor.TopicPartitions{},
				ClientID: fmt.Sprint("client-", i), ClientHost: fmt.Sprint("/10.0.0.", i),
			}
			for k := range topics {
				r.TopicNames = append(r.TopicNames, fmt.Sprint("topic-", k))
			}
			done := make(chan struct{})
			c.ConsumerHeartbeat(group, r, func(consumer.HeartbeatResponse) { close(done) })
			<-done
		}
	}
}
