// Package postgres runs Debian's PostgreSQL for tests, in a temporary directory.
package postgres
