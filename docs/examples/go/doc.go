// Command go is the quick start for Go. It schedules, cancels and consumes records, and runs a
// queue worker, with franz-go.
package main
