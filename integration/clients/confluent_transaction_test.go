//go:build cgo

package clients

import (
	"errors"
	"testing"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

// confluentTxnProducer claims a transactional id.
func confluentTxnProducer(t *testing.T, id string) *kafka.Producer {
	t.Helper()
	p, err := kafka.NewProducer(&kafka.ConfigMap{
		"bootstrap.servers": serverAddr(t), "transactional.id": id,
	})
	if err != nil {
		t.Fatalf("make a transactional producer: %v", err)
	}
	t.Cleanup(p.Close)
	if err := p.InitTransactions(testContext(t)); err != nil {
		t.Fatalf("claim the transactional id: %v", err)
	}
	return p
}

// confluentTransact writes one transaction to partition 0 of a topic, and does some things before it ends that.
func confluentTransact(t *testing.T, p *kafka.Producer, topic string, commit bool, meanwhile ...func()) error {
	if err := p.BeginTransaction(); err != nil {
		return err
	}
	delivered := make(chan kafka.Event, 1)
	m := &kafka.Message{
		TopicPartition: kafka.TopicPartition{Topic: &topic, Partition: 0}, Value: []byte("v"),
	}
	if err := p.Produce(m, delivered); err != nil {
		return err
	}
	if err := (<-delivered).(*kafka.Message).TopicPartition.Error; err != nil {
		return err
	}
	for _, do := range meanwhile {
		do()
	}
	if !commit {
		return p.AbortTransaction(testContext(t))
	}
	return p.CommitTransaction(testContext(t))
}

// TestConfluentTransactions commits and aborts, until another producer takes the id over.
func TestConfluentTransactions(t *testing.T) {
	t.Parallel()
	topic := createTopic(t)
	first := confluentTxnProducer(t, topic)
	for _, commit := range []bool{true, false, true, true} {
		if err := confluentTransact(t, first, topic, commit); err != nil {
			t.Fatalf("commit %v: %v", commit, err)
		}
	}
	err := confluentTransact(t, first, topic, true, func() { kill(t, transactionCoordinator, topic) })
	if err != nil {
		t.Fatalf("commit at another coordinator: %v", err)
	}
	second := confluentTxnProducer(t, topic)
	if err := confluentTransact(t, second, topic, true, func() { kill(t, partitionLeader, topic) }); err != nil {
		t.Errorf("the next producer: %v", err)
	}
	err = confluentTransact(t, first, topic, true)
	var fatal kafka.Error
	if err == nil || !errors.As(first.GetFatalError(), &fatal) || fatal.Code() != kafka.ErrFenced {
		t.Errorf("a producer that was fenced is told: %v, and ends with: %v", err, fatal)
	}
	checkCommitted(t, topic, 5)
}
