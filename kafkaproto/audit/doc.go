// Package audit writes the audit log: logins, denied operations, changes, and reads of records.
//
// A change is written before its response is sent, and is never dropped. Any client can cause
// failed logins and denials at a high rate, so package clientlog queues them and counts repeats.
// The two have separate limits, so that a flood of failed logins cannot hide a denial.
//
// Only authenticated or permitted clients cause successful logins and reads, so their limit is for
// each user, and no user can hide another (access.go). The first of equal events is written before
// its response is sent, or is queued if the server's log is behind. It is never dropped.
package audit
