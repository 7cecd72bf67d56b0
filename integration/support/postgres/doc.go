// Package postgres runs PostgreSQL for tests, in a temporary directory: Debian's or the newest,
// with TLS, a standby or PgBouncer.
package postgres
