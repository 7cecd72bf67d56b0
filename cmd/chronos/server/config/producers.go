package config

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/producers"
)

const transactionCheck = "transaction-check-interval"

// Producers holds the settings of idempotent and transactional producers.
type Producers struct {
	TransactionTimeoutMax     time.Duration
	TransactionCheck          time.Duration // interval between checks for timeouts and expired IDs
	TransactionalIDExpiration time.Duration
	IDExpiration              time.Duration // how long a partition remembers an idle producer
}

func defaultProducers() Producers {
	return Producers{
		TransactionTimeoutMax: txn.TimeoutMaxDefault, TransactionCheck: txn.CheckDefault,
		TransactionalIDExpiration: txn.IDRetentionDefault, IDExpiration: producers.ExpirationDefault,
	}
}

// TransactionOptions returns the transaction coordinator's options that come from flags.
func (c *Config) TransactionOptions() txn.Options {
	p := &c.Producers
	return txn.Options{
		TimeoutMax: p.TransactionTimeoutMax, Check: p.TransactionCheck,
		IDRetention: p.TransactionalIDExpiration,
	}
}

func (p *Producers) register(f *pflag.FlagSet) {
	f.Var(flagvalue.Duration(&p.TransactionTimeoutMax, time.Millisecond, wireTimeoutMax),
		"transaction-max-timeout", "longest transaction.timeout.ms that a producer may ask for")
	f.Var(flagvalue.Duration(&p.TransactionCheck, retentionMin, retentionMax), transactionCheck,
		"interval between checks for timed-out transactions and expired transactional IDs")
	f.Var(flagvalue.Duration(&p.TransactionalIDExpiration, time.Second, expirationMax),
		"transactional-id-expiration",
		"how long a transactional ID is kept after its last transaction; "+
			"a producer that was idle for longer must be created again")
	f.Var(flagvalue.Duration(&p.IDExpiration, time.Second, expirationMax), "producer-id-expiration",
		"how long a partition remembers an idle producer, and so detects its retries; keep it "+
			"above the producers' delivery.timeout.ms")
}
