package clients

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
)

// A worker is a long-running program that uses one library. integration/faults runs it while
// killing brokers; workers_test.go in that package describes its behavior and output.
var worker = flag.String("clients.worker", "", "run the worker of this library until killed")

const (
	workerPause   = 100 * time.Millisecond
	workerRetries = 600 // with a backoff before each
	workerSession = 6 * time.Second
	// transactionMax is how long the worker waits before it abandons a sarama producer, whose calls
	// take no deadline.
	transactionMax = 10 * time.Second
)

// steps are the operations that a worker repeats. transact is nil for a library without
// transactions.
type steps struct {
	produce  func(value string) error
	transact func(value string, commit bool) error
	consume  func() error
}

func work(name string, addrs []string) {
	all := libraries()
	i := slices.IndexFunc(all, func(c client) bool { return c.name == name && c.worker != nil })
	if i < 0 {
		orExit(fmt.Errorf("%s is not built in", name))
	}
	s := all[i].worker(name, addrs)
	// The goroutine runs until the process exits.
	go repeat(func(n int) error { return report(s.produce(strconv.Itoa(n)), "acked", n) })
	if s.transact != nil {
		// The goroutine runs until the process exits.
		go repeat(func(n int) error {
			if n%3 == 2 {
				return report(s.transact(strconv.Itoa(n), false), "aborted", n)
			}
			return report(s.transact(strconv.Itoa(n), true), "committed", n)
		})
	}
	repeat(func(int) error { return s.consume() })
}

func repeat(step func(n int) error) {
	for n := 0; ; n++ {
		if err := step(n); err != nil {
			fmt.Println("failed:", err)
		}
		time.Sleep(workerPause)
	}
}

func report(err error, word string, n int) error {
	if err != nil {
		return fmt.Errorf("not %s %d: %w", word, n, err)
	}
	fmt.Println(word, n)
	return nil
}

func orExit(err error) {
	if err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}

func kafkaGoWorker(name string, addrs []string) steps {
	w := &kafka.Writer{
		Addr: kafka.TCP(addrs...), Topic: name, RequiredAcks: kafka.RequireAll, BatchSize: 1,
		MaxAttempts: workerRetries, WriteBackoffMax: workerPause, Transport: &kafka.Transport{MetadataTTL: time.Second},
	}
	r := kafka.NewReader(kafka.ReaderConfig{
		Brokers: addrs, GroupID: name, Topic: name, MaxWait: 250 * time.Millisecond, SessionTimeout: workerSession,
		RebalanceTimeout: workerSession, HeartbeatInterval: time.Second, JoinGroupBackoff: workerPause,
	})
	ctx := context.Background()
	return steps{
		produce: func(value string) error { return w.WriteMessages(ctx, kafka.Message{Value: []byte(value)}) },
		consume: func() error {
			for {
				m, err := r.FetchMessage(ctx)
				if err != nil {
					return err
				}
				fmt.Println("read", string(m.Value))
				if err := r.CommitMessages(ctx, m); err != nil {
					return err
				}
			}
		},
	}
}

func saramaWorker(name string, addrs []string) steps {
	config := func(transactionalID string) *sarama.Config {
		c := saramaConfig()
		c.Producer.Idempotent, c.Net.MaxOpenRequests, c.Producer.Transaction.ID = true, 1, transactionalID
		c.Producer.Retry.Max, c.Producer.Transaction.Retry.Max, c.Metadata.Retry.Max = workerRetries, workerRetries, 100
		c.Consumer.Retry.Backoff, c.Consumer.Group.Rebalance.Retry.Backoff = workerPause, workerPause
		c.Consumer.Group.Session.Timeout, c.Consumer.Group.Rebalance.Timeout = workerSession, workerSession
		c.Consumer.Group.Heartbeat.Interval, c.Consumer.Offsets.AutoCommit.Enable = time.Second, true
		return c
	}
	producer, err := sarama.NewSyncProducer(addrs, config(""))
	orExit(err)
	group, err := sarama.NewConsumerGroup(addrs, name, config(""))
	orExit(err)
	var transactor sarama.SyncProducer
	return steps{
		produce: func(value string) error {
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: name, Value: sarama.StringEncoder(value)})
			return err
		},
		transact: func(value string, commit bool) (err error) {
			if transactor == nil {
				if transactor, err = sarama.NewSyncProducer(addrs, config(name)); err != nil {
					return err
				}
			}
			ended, p := make(chan error, 1), transactor
			// The goroutine ends with its transaction or the process. The caller waits at most
			// transactionMax.
			go func() { ended <- saramaTransact(p, name+"-txn", value, commit) }()
			select {
			case err = <-ended:
			case <-time.After(transactionMax):
				err = fmt.Errorf("sarama has not returned after %s", transactionMax)
			}
			if err != nil {
				transactor = nil // The next producer fences this one and ends its transaction.
			}
			return err
		},
		consume: func() error { return group.Consume(context.Background(), []string{name}, &saramaPrinter{}) },
	}
}

// saramaPrinter is a group member that prints every record and never leaves.
type saramaPrinter struct{ saramaReader }

// ConsumeClaim reads one partition.
func (*saramaPrinter) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		fmt.Println("read", string(m.Value))
		s.MarkMessage(m, "")
	}
	return nil
}
