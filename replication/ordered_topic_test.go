package replication

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
)

func (n *node) orderTopics() *node {
	n.SetOrderedTopics(func(string) bool { return true })
	return n
}

func (n *node) setPaused(on bool) {
	n.t.Helper()
	n.noError(n.PauseTopic(n.t.Context(), "t", on))
}

// sendLinesInTxn appends a batch to the transaction of producer 5, and reports whether the coordinator learns of it.
func (n *node) sendLinesInTxn(seq batch.Sequence, lines ...string) (isReported bool) {
	n.t.Helper()
	b := n.lines(batch.BuilderOptions{ProducerID: 5, BaseSequence: seq, Attributes: batch.AttrTransactional}, lines...)
	done := make(chan error, 1)
	go func() {
		_, err := n.part().Append(n.t.Context(), b, partition.AppendOptions{
			Transactional: true,
			BeforeStaging: func(batch.ProducerID, batch.ProducerEpoch) error { isReported = true; return nil },
		})
		done <- err
	}()
	for {
		select {
		case err := <-done:
			n.noError(err)
			n.idle()
			return isReported
		default:
			if partition.NewProbe(n.part()).HasWaiters() {
				n.idle()
			}
			runtime.Gosched()
		}
	}
}

// interruptions are what may happen between two batches.
var interruptions = map[string]func(*node){
	"nothing":   func(*node) {},
	"restart":   func(n *node) { n.restart(); n.orderTopics() },
	"power cut": func(n *node) { n.powerCut(); n.orderTopics() },
}

func TestPlainRecordsWaitBehindTheDueRecordOfTheirTransaction(t *testing.T) {
	for name, interrupt := range interruptions {
		for _, commits := range []bool{true, false} {
			t.Run(fmt.Sprint(name, " ", commits), func(t *testing.T) {
				n := startNode(t).orderTopics()
				n.sendLinesInTxn(0, "1", "later schedule-delay=1h")
				n.sendLinesInTxn(2, "2")
				n.wantValues("1", "2") // A record that is due later holds nothing.
				n.sendLinesInTxn(3, "3", "4 schedule-id=a", "5")
				interrupt(n)
				n.sendLinesInTxn(6, "6")
				n.sendLinesInTxn(7, "7 message-id=m", "8 message-id=m")
				n.sendLinesInTxn(7, "7 message-id=m", "8 message-id=m") // a retry
				_, err := n.part().EndTransaction(producers.TxnMarker{ProducerID: 5, Commit: commits})
				n.noError(err)
				n.appendAcked(n.lines(noProducer, "other")) // It arrives before the deliveries.
				if commits {
					n.wantCommitted("1", "2", "3", "4", "5", "6", "7", "other")
				} else {
					n.wantCommitted("other")
				}
			})
		}
	}
}

func TestPlainRecordsWaitBehindTheDueRecordOfAPause(t *testing.T) {
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			n := startNode(t).orderTopics()
			send := func(offset batch.Offset, lines ...string) {
				t.Helper()
				n.wantAck(n.appendAcked(n.lines(noProducer, lines...)), offset)
				n.clock.Advance(time.Second)
			}
			n.setPaused(true)
			send(-1, "later schedule-delay=1h")
			send(0, "1") // The pause holds no due record yet.
			send(-1, "2 schedule-id=a", "3")
			interrupt(n)
			send(-1, "4 message-id=m")
			send(-1, "again message-id=m", "5")
			send(-1, "6 schedule-ts=1000000000000")
			if !n.sendLinesInTxn(0, "7") {
				t.Error("the coordinator does not know that the transaction has a staged batch")
			}
			n.commitIn(0)
			n.idle()
			n.wantCommitted("1")
			n.setPaused(false)
			n.appendAcked(n.lines(noProducer, "8")) // It arrives before the deliveries.
			n.wantCommitted("1", "2", "3", "4", "5", "6", "7", "8")
			interrupt(n)
			send(-1, "again message-id=m")
			send(n.part().HighWatermark(), "9")
		})
	}
}

func TestACancelledRecordHoldsNoPlainRecord(t *testing.T) {
	n := startNode(t).orderTopics()
	n.setPaused(true)
	n.appendAcked(n.lines(noProducer, "1 schedule-id=a"))
	n.appendAcked(n.lines(noProducer, "x schedule-cancel=a"))
	n.wantAck(n.appendAcked(n.lines(noProducer, "2")), 0)
}

func TestARedrivenRecordKeepsItsFormInAPausedOrderedTopic(t *testing.T) {
	n := startNode(t).orderTopics()
	n.setPaused(true)
	n.appendAcked(n.lines(noProducer, "held schedule-id=a"))
	_, err := n.part().Append(t.Context(), n.lines(noProducer, "redriven"), partition.AppendOptions{IsCopy: true})
	n.noError(err)
	n.idle()
	n.wantValues("redriven")
}

func TestANewLeaderKeepsPlainRecordsBehindHeldOnes(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader.orderTopics(), c.followers()[0].orderTopics()
	n.put(rec{"far", new(60_000)})
	n.sendLinesInTxn(0, "2 schedule-id=b")
	n.setPaused(true)
	n.appendAcked(n.lines(noProducer, "1 schedule-id=a"))
	c.stepFollower(f)
	c.transferTo(f)
	f.wantAck(f.appendAcked(f.lines(noProducer, "plain")), -1)
	f.setPaused(false)
	f.idle()
	f.wantCommitted("1", "plain")
	f.sendLinesInTxn(1, "3")
	f.commitIn(0)
	f.idle()
	f.wantCommitted("1", "plain", "2", "3")
}

func (n *node) setClockBack(by time.Duration) { n.clock.Set(n.clock.Now().Add(-by)) }

func TestDueRecordsKeepTheirOrderWhenTheClockGoesBack(t *testing.T) {
	for name, interrupt := range interruptions {
		for _, isPaused := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", isPaused), func(t *testing.T) {
				n := startNode(t).orderTopics()
				n.setPaused(isPaused)
				n.append(n.lines(noProducer, "1 schedule-id=a"))
				n.noError(n.CommitOnce())
				n.setClockBack(2 * time.Second)
				interrupt(n)
				n.append(n.lines(noProducer, "2 schedule-id=b"))
				n.idle()
				n.setClockBack(2 * time.Second)
				n.append(n.lines(noProducer, "3 schedule-delay=0"))
				n.idle()
				n.setPaused(false)
				n.advance(4 * time.Second)
				n.wantValues("1", "2", "3")
			})
		}
	}
}

func TestATransactionKeepsItsOrderWhenTheClockGoesBack(t *testing.T) {
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			n := startNode(t).orderTopics()
			n.sendLinesInTxn(0, "1 schedule-id=a")
			n.setClockBack(2 * time.Second)
			n.sendLinesInTxn(1, "2 schedule-id=b", "3")
			interrupt(n)
			n.commitIn(0)
			n.append(n.lines(noProducer, "4 schedule-id=c"))
			n.advance(2 * time.Second)
			n.wantCommitted("1", "2", "3", "4")
		})
	}
}

func TestALeaderWithASlowerClockKeepsDueRecordsInOrder(t *testing.T) {
	c := startTrio(t)
	n, f := c.leader.orderTopics(), c.followers()[0].orderTopics()
	n.put(rec{"far", new(60_000)})
	n.setPaused(true)
	n.appendAcked(n.lines(noProducer, "1 schedule-id=a"))
	c.transferTo(f)
	f.setClockBack(400 * time.Millisecond)
	f.appendAcked(f.lines(noProducer, "2 schedule-id=b"))
	f.setPaused(false)
	f.advance(time.Second)
	f.wantCommitted("1", "2")
}

func TestOnlyAnUndeliveredRecordMakesAnOrderedTopicWaitForTheClock(t *testing.T) {
	n := startNode(t).orderTopics()
	n.appendAcked(n.lines(noProducer, "1 schedule-id=a"))
	n.setClockBack(30 * time.Second)
	n.append(n.lines(noProducer, "2 schedule-id=b"))
	n.appendAcked(n.lines(noProducer, "3 schedule-id=c"))
	n.wantValues("1", "2", "3")

	n.append(n.lines(noProducer, "stranded schedule-id=d"))
	n.setClockBack(time.Hour)
	n.appendAcked(n.lines(noProducer, "4 schedule-id=e"))
	n.wantValues("1", "2", "3", "4")
}

func TestAnOrderedTopicKeepsTheDueTimesOfLaterRecordsWhenTheClockGoesBack(t *testing.T) {
	for _, isInTxn := range []bool{false, true} {
		n := startNode(t).orderTopics()
		n.setPaused(true)
		n.appendAcked(n.lines(noProducer, "1 schedule-id=a"))
		n.setClockBack(30 * time.Second)
		lines := []string{"2 schedule-id=b", "delayed schedule-delay=1000"}
		if isInTxn {
			n.sendLinesInTxn(0, lines...)
			n.commitIn(0)
		} else {
			n.appendAcked(n.lines(noProducer, lines...))
		}
		n.setPaused(false)
		n.advance(time.Second)
		n.wantCommitted("delayed")
		n.advance(29 * time.Second)
		n.wantCommitted("delayed", "1", "2")
	}
}
