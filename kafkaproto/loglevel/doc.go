// Package loglevel holds the levels of a server's loggers, which change at run time (KIP-412).
//
// A logger without a level of its own follows the root. A line belongs to the logger that the first
// part of its name gives, so "replication.index" belongs to "replication". Nothing is stored.
package loglevel
