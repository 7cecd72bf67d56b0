package config

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/txn"
)

// Producers holds the settings of idempotent and transactional producers.
type Producers struct {
	TransactionTimeoutMax     time.Duration
	TransactionCheck          time.Duration // interval between checks for timeouts and expired IDs
	TransactionalIDExpiration time.Duration
	IDExpiration              time.Duration // how long a partition remembers an idle producer
}

// TransactionOptions returns the transaction coordinator's options that come from flags.
func (c *Config) TransactionOptions() txn.Options {
	p := &c.Producers
	return txn.Options{
		TimeoutMax: p.TransactionTimeoutMax, Check: p.TransactionCheck,
		IDRetention: p.TransactionalIDExpiration,
	}
}
