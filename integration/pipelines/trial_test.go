package pipelines

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	// topic receives the reminders.
	topic = "reminders"
	// lookAgain is the pause between two looks at a pipeline, which leaves the CPU to the JVMs.
	lookAgain = 200 * time.Millisecond
	// looksPerBatch is the number of quick looks for an open transaction after each batch of events.
	looksPerBatch = 50
)

// pipeline turns events into records of the topic.
type pipeline interface {
	// send returns once the pipeline's source has stored the events.
	send(events []event)
	// restart makes the pipeline continue from its stored position.
	restart()
	// process returns the pipeline's JVM.
	process() *harness.Process
	// failure returns an error if the pipeline has stopped for good, although its process is running.
	failure() error
}

// trial takes a pipeline and three brokers through the steps that the package comment describes.
type trial struct {
	t        *testing.T
	pipeline pipeline
	cluster  *harness.Cluster
	client   *kgo.Client
	admin    *kadm.Client
	ledger   *ledger
	began    time.Time
}

func newTrial(t *testing.T, p pipeline) *trial {
	tr := &trial{t: t, pipeline: p, cluster: harness.StartCluster(t, 3), ledger: newLedger(), began: time.Now()}
	tr.shell(snippet(t, "   # Create the topic"))
	var err error
	tr.client, err = kgo.NewClient(kgo.SeedBrokers(tr.cluster.Addrs()...), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, err)
	tr.admin = kadm.NewClient(tr.client)
	var consumer sync.WaitGroup
	consumer.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; {
			if fetches := tr.client.PollFetches(ctx); ctx.Err() == nil {
				tr.ledger.receive(fetches, time.Now())
			}
		}
	})
	t.Cleanup(func() {
		consumer.Wait()
		tr.client.Close()
	})
	return tr
}

func (tr *trial) bootstrap() string { return strings.Join(tr.cluster.Addrs(), ",") }

// shell runs commands against the cluster, and returns their output.
func (tr *trial) shell(commands string) string {
	tr.t.Helper()
	binary, err := harness.Binary()
	must(tr.t, err)
	return run(tr.t, `chronos() { "$binary" "$@"; }`+"\n"+commands,
		"env", "binary="+binary, "CHRONOS_BOOTSTRAP="+tr.bootstrap(), "HOME="+tr.t.TempDir(), "sh", "-e")
}

// run returns the transaction during which it killed the broker. The pipeline's transactional IDs start with idPrefix.
func (tr *trial) run(idPrefix string) kadm.DescribedTransaction {
	tr.sendBatch()
	tr.await("the first reminders have arrived", tr.ledger.arrivalOfSent())

	tr.awaitThreeLeaders()
	var open kadm.DescribedTransaction
	tr.await("a broker is killed during a transaction", func() (err error) {
		tr.sendBatch()
		open, err = tr.killCoordinator(idPrefix)
		return err
	})
	tr.t.Logf("broker %d was the coordinator of %s, which was writing to %v", open.Coordinator, open.TxnID, open.Topics)
	tr.awaitUnderLoad("reminders arrive without that broker")

	tr.cluster.Broker(open.Coordinator).Up()
	tr.sendBatch()
	tr.pipeline.restart()
	tr.sendBatch()
	// Once these reminders have arrived, the pipeline has committed all earlier events, and all that it repeats.
	tr.pipeline.send(tr.ledger.lastBatch())
	tr.await("reminders arrive after the pipeline's restart", tr.ledger.arrivalOfSent())
	tr.cluster.AwaitPreferred()

	tr.deliverPending()
	tr.t.Log(tr.ledger.summary())
	return open
}

func (tr *trial) sendBatch() { tr.pipeline.send(tr.ledger.nextBatch(time.Now())) }

// awaitUnderLoad sends a batch, and keeps sending until that one and all earlier ones have arrived.
func (tr *trial) awaitUnderLoad(what string) {
	tr.t.Helper()
	tr.sendBatch()
	arrival := tr.ledger.arrivalOfSent()
	tr.await(what, func() error {
		tr.sendBatch()
		return arrival()
	})
}

// await waits until try succeeds. It gives up early if the pipeline fails or a wrong record arrives.
func (tr *trial) await(what string, try func() error) {
	tr.t.Helper()
	timeout := time.After(stepMax)
	for {
		err := try()
		if hasExited(tr.pipeline.process()) {
			tr.t.Fatal("the pipeline's process has exited")
		}
		must(tr.t, errors.Join(tr.pipeline.failure(), tr.ledger.faults()))
		if err == nil {
			tr.t.Logf("after %s, %s", time.Since(tr.began).Round(time.Second), what)
			return
		}
		select {
		case <-timeout:
			tr.t.Fatalf("waited for %s until %s: %v", stepMax, what, err)
		case <-time.After(lookAgain):
		}
	}
}

// awaitThreeLeaders waits until every broker leads a partition of the topic, so that any kill also hits a leader.
func (tr *trial) awaitThreeLeaders() {
	tr.await("every broker leads a partition", func() error {
		metadata, err := harness.Metadata(tr.cluster.Addrs()[0], topic)
		if err != nil {
			return err
		}
		for _, node := range tr.cluster.Nodes() {
			leads := func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == node }
			if !slices.ContainsFunc(metadata.Topics[0].Partitions, leads) {
				return fmt.Errorf("broker %d leads none", node)
			}
		}
		return nil
	})
}

// killCoordinator kills the coordinator of an open transaction of the pipeline, and returns that transaction. It looks
// often, because Connect's transactions last only milliseconds.
func (tr *trial) killCoordinator(idPrefix string) (open kadm.DescribedTransaction, err error) {
	ctx, cancel := context.WithTimeout(tr.t.Context(), stepMax)
	defer cancel()
	for range looksPerBatch {
		listed, err := tr.admin.ListTransactions(ctx, nil, []string{"Ongoing"})
		if err != nil {
			return open, err
		}
		for id := range listed {
			if strings.HasPrefix(id, idPrefix) {
				if open, err = tr.killIfWriting(ctx, id); err == nil {
					return open, nil
				}
			}
		}
	}
	return open, fmt.Errorf("no transactional ID that starts with %q is writing to %s", idPrefix, topic)
}

// killIfWriting kills a transaction's coordinator if the transaction is open in the topic. It freezes the pipeline
// meanwhile, so that the transaction does not end between the check and the kill.
func (tr *trial) killIfWriting(ctx context.Context, id string) (kadm.DescribedTransaction, error) {
	pid := tr.pipeline.process().Pid()
	must(tr.t, syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { must(tr.t, syscall.Kill(pid, syscall.SIGCONT)) }()
	described, err := tr.admin.DescribeTransactions(ctx, id)
	txn := described[id]
	if err != nil || txn.State != "Ongoing" || len(txn.Topics[topic]) == 0 {
		return txn, errors.Join(err, fmt.Errorf("%s is not writing to %s", id, topic))
	}
	tr.cluster.Broker(txn.Coordinator).Kill()
	return txn, nil
}

// deliverPending delivers the reminders that are due in a day, and reads the topic to its end.
func (tr *trial) deliverPending() {
	isListRight := func() error {
		return tr.ledger.checkPending(tr.shell("chronos schedule list --count 10000 --topic " + topic))
	}
	tr.await("the held reminders are pending, and no others", isListRight)
	tr.ledger.release()
	tr.shell("chronos schedule now --topic " + topic + " --yes")
	tr.await("the pending reminders have arrived", tr.ledger.arrivalOfSent())
	tr.await("nothing is pending", isListRight)
	tr.await("the topic is read to its end", func() error {
		ends, err := tr.admin.ListEndOffsets(tr.t.Context(), topic)
		if err = errors.Join(err, ends.Error()); err != nil {
			return err
		}
		return tr.ledger.hasReadTo(ends[topic])
	})
}
