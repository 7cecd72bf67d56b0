// Package worker runs a program for each record that a share group hands it: chronos share work.
//
// It holds one record at a time, and none ahead. A record that is fetched ahead has a lock that
// runs and a delivery that is counted while nobody works on it, and kgo's share consumer decides
// for itself when it fetches. So member.go speaks the protocol through kgo's brokers, and fetches
// only when run.go asks for it.
//
// A command runs only while its record is locked. lock.go renews the lock, and kills the command's
// process group when the lock is lost. watchdog.go does that if the worker is dead or suspended.
package worker
