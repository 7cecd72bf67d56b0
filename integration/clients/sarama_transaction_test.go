package clients

import (
	"errors"
	"testing"

	"github.com/IBM/sarama"
)

// saramaTxnProducer returns a producer that has initialized the transactional ID.
func saramaTxnProducer(t *testing.T, id string) sarama.SyncProducer {
	t.Helper()
	config := saramaConfig()
	config.Producer.Idempotent, config.Producer.Transaction.ID = true, id
	config.Producer.Retry.Max, config.Net.MaxOpenRequests = 3, 1
	producer, err := sarama.NewSyncProducer([]string{serverAddr(t)}, config)
	if err != nil {
		t.Fatalf("make a transactional producer: %v", err)
	}
	t.Cleanup(func() { _ = producer.Close() }) // The producer may be fenced by then.
	return producer
}

// saramaTransact writes one transaction to a topic, and calls beforeEnd while it is open.
func saramaTransact(p sarama.SyncProducer, topic, value string, commit bool, beforeEnd ...func()) error {
	if err := p.BeginTxn(); err != nil {
		return err
	}
	m := &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)}
	if _, _, err := p.SendMessage(m); err != nil {
		return err
	}
	for _, do := range beforeEnd {
		do()
	}
	if !commit {
		return p.AbortTxn()
	}
	return p.CommitTxn()
}

// TestSaramaTransactions commits and aborts transactions, and then checks that a second producer
// fences the first.
func TestSaramaTransactions(t *testing.T) {
	t.Parallel()
	topic := createTopic(t)
	first := saramaTxnProducer(t, topic)
	for _, commit := range []bool{true, false, true, true} {
		if err := saramaTransact(first, topic, "v", commit); err != nil {
			t.Fatalf("commit %v: %v", commit, err)
		}
	}
	err := saramaTransact(first, topic, "v", true, func() { kill(t, transactionCoordinator, topic) })
	if err != nil {
		t.Fatalf("commit at another coordinator: %v", err)
	}
	second := saramaTxnProducer(t, topic)
	if err := saramaTransact(second, topic, "v", true, func() { kill(t, partitionLeader, topic) }); err != nil {
		t.Errorf("the next producer: %v", err)
	}
	// The first producer has been idle, and may have heard only of the brokers that died since its start.
	reviveBroker(t)
	err = saramaTransact(first, topic, "v", true)
	if !errors.Is(err, sarama.ErrProducerFenced) && !errors.Is(err, sarama.ErrInvalidProducerEpoch) {
		t.Errorf("the fenced producer got %v", err)
	}
	checkCommitted(t, topic, 5)
}
