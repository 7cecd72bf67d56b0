// Package worker implements chronos share work, which runs a command for each record that it
// acquires from a share group.
//
// The worker acquires one record at a time and never prefetches. A prefetched record would use up
// its lock duration and a delivery attempt without being processed. kgo's share consumer decides
// for itself when to fetch, so member.go implements the share group protocol with raw kgo requests,
// and fetches only when the main loop in run.go needs a record.
//
// A command runs only while its record is locked. lock.go renews the lock, and kills the command's
// process group when the lock is lost. watchdog.go kills it if the worker is dead or suspended.
package worker
