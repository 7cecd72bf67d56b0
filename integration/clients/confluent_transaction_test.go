//go:build cgo

package clients

import (
	"errors"
	"testing"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

// confluentTxnProducer returns a producer that has initialized the transactional ID.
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

// confluentTransact writes one transaction to partition 0 of a topic, and calls beforeEnd while it
// is open.
func confluentTransact(t *testing.T, p *kafka.Producer, topic string, commit bool, beforeEnd ...func()) error {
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
	for _, do := range beforeEnd {
		do()
	}
	if !commit {
		return p.AbortTransaction(testContext(t))
	}
	return p.CommitTransaction(testContext(t))
}

// TestConfluentTransactions commits and aborts transactions, and then checks that a second producer
// fences the first.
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
		t.Errorf("the fenced producer got %v, with the fatal error %v", err, fatal)
	}
	checkCommitted(t, topic, 5)
}
