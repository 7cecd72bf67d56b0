// Command bench measures a chronos binary and compares it with other servers on the same machine.
// docs/reference/performance.md has the results and the commands that produce them.
//
//	go run ./integration/bench -list
//	go run ./integration/bench -only 'sustained/volume' -kafka -seconds 10
//	go run ./integration/bench -only 'peers/consume' -kafka
//	go run ./integration/bench -only 'peers/produce' -against ../release/chronos
//	go run ./integration/bench -only 'cluster/busy' -profile perf.data
//
// # Structure
//
// A workload puts a load on a running server once, checks the outcome, and records metrics. A row
// names a workload, the servers to compare chronos with, and the goals for the metrics. All rows
// are reached from rows.go. To add a measurement, write a workload and add a row. The producer,
// its records and the client options come from cmd/chronos/command/bench/load, which chronos bench
// also uses. The sustained and storage rows have cheaper clients (flood.go, backlog.go).
//
// The driver (driver.go) measures each selected row in rounds. A round runs the workload once on
// every server, because rates on a shared machine are comparable only within the same minute. The
// order of the servers changes from round to round. Before each run, the driver collects its
// garbage, flushes the disk and waits for the machine to become idle. CPU times come from /proc.
//
// The report (report.go) shows the median and range of each metric, and whether each goal is met.
// No run is discarded as an outlier. A failed row makes the command exit with status 1; a missed
// goal does not.
//
// # Servers
//
// Each server (servers.go) is a separate process, or several in the rows of a cluster. Kafka runs
// with its defaults, and under -synced also with a sync before each acknowledgement.
// This program also implements two reference servers that show what the machine and the client
// allow:
//   - The drop server parses requests and verifies checksums, but stores nothing. It sends
//     consumers the same in-memory batch repeatedly.
//   - The timer server wakes at each due time, syncs, and sends. It is the lower bound for
//     lateness, which is the time from a scheduled record's due time to its arrival at a consumer.
//
// BullMQ and asynq are libraries. Their server is Redis, which syncs before each response, and a
// separate program generates their load (jobs_peers.go). So it is with DBOS on PostgreSQL, and with
// Temporal (workflows_peers.go).
//
// A row can keep its data on tmpfs, or on the emulated cloud disk of package volume.
//
// In the secure rows, the servers require TLS and SCRAM, and enforce ACLs (security.go).
//
// # Comparing two binaries
//
// With -against, each round runs this binary once and the other binary twice, each on an empty data
// directory. The difference between the other binary's two runs is the noise. A metric is WORSE if
// its median loss exceeds both the median noise and 1 %, and this binary came last in at least two
// thirds of the rounds. A verdict needs five rounds. For equally fast binaries, about one metric in
// twenty is reported as WORSE after six rounds, and one in a hundred after twelve. On a busy
// machine, CPU time per record is steadier than any rate. With -noise=false, the other binary runs
// once in each round, and the report has goals and figures but no verdicts.
package main
