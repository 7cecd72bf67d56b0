// Package process reads the resources available to the process (memory, file descriptors, CPUs and
// disk space) and the machine's boot ID.
//
// Limits, DiskSpace and DiskInodes return resource usage for package condition to evaluate. A value
// that the operating system does not provide is omitted without an error. StartMemoryLimiter and
// SpareProcessors tune the Go runtime, unless the operator has set GOMEMLIMIT or GOMAXPROCS.
// BudgetsFor divides the memory among the server's components, and NotifyReady reports the start to
// systemd.
package process
