// Package audit writes the audit log: failed logins, denied operations and changes.
//
// A change is written before its response is sent, and is never dropped. Any client can cause
// failed logins and denials at a high rate, so package clientlog queues them and counts repeats.
// The two have separate limits, so that a flood of failed logins cannot hide a denial.
package audit
