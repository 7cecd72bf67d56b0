// Package explore breaks a node in every way that a power cut can, and asks a book that knows
// nothing of the server whether a promise was broken.
//
// A history is some hundred or thousand random operations. It has four parts, each of which knows
// only those before it:
//
//   - A node (node_test.go) is one machine: a replication.Manager without goroutines of its own,
//     over a file system whose power can be cut between any two syncs. It decides nothing.
//   - The world (world*_test.go) has the seed, the clock and the node. It makes the steps, and
//     stops, kills, cuts off and starts the node. A power cut loses what was not synced, or part of
//     it; a kill, at any file operation, leaves it for a later power cut to lose. Both also come
//     during a start, before which the index may be lost or damaged. The disk may be full, or fail:
//     a sync ends in an error and its bytes never get there.
//   - A workload is the clients, their operations, and their book; the world tells it of each step,
//     end and start. There are two.
//   - An exploration (exploration_test.go) runs a workload with many seeds, and fails where the
//     histories had too little in them to mean anything.
//
// In the traffic (traffic*_test.go), producers with and without ids write plain, scheduled and
// mixed batches, retry, change logs and vanish; the clock runs and steps back; commits, deliveries,
// retention, checkpoints and config changes come in any order. Package oracle judges each answer
// and each read. TestFewHistories is a first look that takes seconds, TestHistories and
// TestHistoriesOnABadDisk take random seeds (-explore.seeds), and TestEveryCrashPoint cuts short
// histories at each of their syncs in turn.
//
// The planner (agenda*_test.go) has records that replace, cancel, expire and recur, operators that
// cancel, move and pause, and clocks that step back and jump ahead. Package agenda judges.
// TestFewAgendas is the first look, and TestAgenda takes random seeds (-agenda.seeds).
//
// A cluster (cluster*_test.go) runs either workload on a fleet of three or five brokers. The
// world's node is the one that leads, and a change of leader is to the workload what a crash is.
// Beside that, followers do their jobs, crash, and lose or fill their disks; messages are lost,
// late and repeated; former leaders go on as if they led. Replicas are compared with their leader,
// and clones of their disks lead alone. TestFewClusters is the first look, and TestClusters takes
// random seeds (-cluster.seeds).
//
// A fleet (fleet*_test.go) is whole brokers with their metadata and placement, whose clients are
// coroutines. TestFewFleets runs the same histories each time (-fleet.few), and TestFleets takes
// random seeds (-fleet.seeds). Beside crashes and network faults, a history has incidents. An
// incident brings one fault or two (fleet_faults_test.go; -fleet.faults chooses some): a flipped
// bit in any file or in the last write before a crash, read errors, hung writes, empty disks,
// restored disks, a lost majority, swapped addresses or stale names. No fault leaves a replica
// group with nothing but corrupt replicas.
//
// An operator (fleet_operator_test.go) does what the manual and the error messages say. It restarts
// brokers, gives them empty directories, and runs the forced recovery. The history fails if a
// broker asks for an empty directory although it could have healed, and the operator recovers only
// groups that have really lost a majority. An acknowledged record may be missing only if a search
// of all disks found no intact copy of it (fleet_loss_test.go).
//
// After each round, fleet_watch_test.go checks that there is one cluster and that leader epochs do
// not go back. During an incident it also writes to every partition: each must take a write within
// 30 s after the faults stop, and no broker may report it as healthy for more than 10 s while it
// takes none.
//
// Directed tests use a node alone: they count in the file system what a start reads, and run crons
// through the days on which clocks change.
//
// A failure prints its seed, the last operations, and how to run that seed alone:
//
//	go test ./integration/explore -run 'TestHistories$' -explore.seed=N
//	go test ./integration/explore -run 'TestAgenda$' -agenda.seed=N
//
// The index's database has goroutines of its own, so a seed that fails may need a few repetitions
// (-count) to fail again.
package explore
