package server

import "github.com/chronosdb/chronosdb/replication/tier"

// WithRemote returns options that ignore the flags of tiered storage.
func (o Options) WithRemote(c tier.Config) Options {
	o.remote = &c
	return o
}
