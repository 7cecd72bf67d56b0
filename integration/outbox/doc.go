// Package outbox tests chronos outbox between PostgreSQL and real servers. The tests that depend on
// PostgreSQL's version also run on the newest, which .ci/postgres installs.
//
// TestKills commits and rolls back transactions while it kills forwarders, PostgreSQL and brokers.
// Each transaction also writes what it has done into a ledger, so the database itself says which
// have committed, and in which order. The oracle compares that with what the queues have got.
//
// The benchmarks give the manual's figures:
//
//	go test ./integration/outbox -run '^$' -bench . -benchtime 1x
package outbox
