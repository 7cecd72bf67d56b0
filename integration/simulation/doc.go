// Package simulation runs randomized simulations of a node or a cluster with injected faults.
// Models that are independent of the server check the results.
//
// # What it does not cover
//
// A simulated node runs in manual mode (Options.Manual and Options.Await): it starts no background
// goroutines, and the simulator calls their steps one at a time. So a history has no data race, no
// deadlock and no missed wake-up. In three places, that mode also selects other code than a server
// runs:
//
//   - Appends to one partition never overlap (Partition.overlapCost).
//   - A request that waits for its IDs to reach other partitions propagates them itself
//     (awaitPropagated).
//   - Schedule.StepUnlessResting imitates the schedule's loop.
//
// The simulator also leaves out the directories groups and kafkaproto: connections, the handlers of
// Kafka's APIs, the coordinators and queues.
//
// Add no branch for manual mode. Test new concurrency with the whole server, as integration/ids
// does, and with make race.
//
// # Histories
//
// A history is a seeded sequence of hundreds or thousands of random operations. The simulator has
// four layers, and each depends only on the layers before it:
//
//   - A node (node_test.go) is one machine. It runs a replication.Manager without background
//     goroutines, on a file system that can lose power between any two syncs. It makes no random
//     choices.
//   - The world (world*_test.go) owns the seed, the clock and the node. It runs the steps, and
//     stops, kills and restarts the node. A power cut loses some or all unsynced data. A kill, at
//     any file operation, leaves that data for a later power cut to lose. Both can also interrupt a
//     start, and the schedule index may be deleted or corrupted before a start. The disk may fill
//     up, or fail a sync and lose its data.
//   - A workload consists of clients, their operations and a model. The world notifies it of each
//     step, process exit and start.
//   - An exploration (exploration_test.go) runs a workload with many seeds. It fails if the
//     histories contain too few faults or deliveries to be meaningful.
//
// Two seeds in five give the schedules tiny limits (schedule_limits_test.go), so that faults also
// hit sorted copies, records that are loaded ahead, and exhausted shares.
//
// Two in five seeds from 1000 on use shared files (sharing_test.go). Their nodes start and stop
// sharing, and unshare files with a crash armed. Their fleets also lose and repair such files.
// TestFewSharedHistories runs fixed ones, and requires each of these events.
//
// # Workloads
//
// In the traffic workload (traffic*_test.go), producers with and without IDs send plain, scheduled
// and mixed batches, retry them and disappear. The clock advances and steps back. Commits,
// deliveries, retention, checkpoints and config changes happen in any order. Package oracle checks
// each response and each fetch. TestFewHistories runs fixed seeds in seconds. TestHistories and
// TestHistoriesOnABadDisk run random seeds (-explore.seeds). TestEveryCrashPoint cuts the power at
// each sync of a short history.
//
// The planner workload (schedule*_test.go) sends records that replace, cancel, expire and recur.
// Operators cancel, move and pause them, and the clock jumps in both directions. Package
// schedulemodel is its model. TestFewSchedules runs fixed seeds, and TestSchedules runs random
// seeds (-schedule.seeds).
//
// # Whole clusters
//
// A fleet (whole_cluster*_test.go) is a simulated cluster: complete brokers, with their metadata
// and placement, on an in-memory network. Its clients are coroutines, and its time advances in
// rounds of one broker tick. TestFewWholeClusters runs fixed seeds (-wholecluster.few), and
// TestWholeClusters runs random seeds (-wholecluster.seeds).
//
// In addition to crashes and network faults, a fleet's history has incidents. An incident injects
// one or two faults (whole_cluster_faults_test.go; -wholecluster.faults selects them): a flipped
// bit in any file or in the last write before a crash, read errors, hung writes, empty disks,
// restored disks, a lost majority, swapped addresses or stale DNS names. No fault leaves a Raft
// group with only corrupt replicas.
//
// A simulated operator (whole_cluster_operator_test.go) follows the manual and the error messages.
// It restarts brokers, gives them empty directories, and runs the forced recovery. The history
// fails if a broker asks for an empty directory although it could have repaired itself. The
// operator recovers only Raft groups that have really lost a majority. An acknowledged record may
// be missing only if a search of all disks found no intact copy of it (whole_cluster_loss_test.go).
//
// After each round, whole_cluster_watch_test.go checks that there is only one cluster and that
// leader epochs never decrease. During an incident it also writes to every partition. Each
// partition must accept a write within 30 s after the faults stop, and no broker may report it as
// healthy for more than 10 s while it accepts none.
//
// regroup_test.go adds random splits, merges and moves of Raft groups to those histories, and
// transactions that span them. It checks the leader epochs of each partition. TestFewRegroups runs
// fixed seeds, and TestRegroups runs random seeds (-regroup.seeds).
//
// In a third of the seeds from 1000 on, a fleet looks up IDs through directories, as a cluster of
// six brokers does. directory_test.go has fixed ones, and short histories.
//
// The mover (whole_cluster_mover_test.go) gives Raft groups random new members, cancels and
// redirects those changes, and drains and removes brokers, under the same crashes and network
// faults. TestFewMemberChanges runs fixed seeds, and TestMemberChanges runs random seeds
// (-mover.seeds).
//
// reassign_test.go sends operators' requests instead, and lets the controller carry them out.
// TestFewReassignments runs fixed seeds, and TestReassignments runs random seeds (-reassign.seeds).
//
// racks_test.go spreads a fleet over three racks, and moves brokers between them amid faults. The
// fleet must work without any one rack, health must name exactly the groups that depend on one, and
// each plan must fit on small disks or be refused. TestFewRacks runs fixed seeds, and TestRacks
// runs random seeds (-racks.seeds).
//
// disks_test.go gives the brokers disks of a limited size, which clients and other programs fill.
// No broker may spend its reserve. Fetches, cancellations, elections and DeleteRecords must keep
// working, and a deletion must reach a follower that has fallen behind. TestFewSmallDisks runs
// fixed seeds, and TestSmallDisks runs random seeds (-disks.seeds).
//
// tier_test.go gives a fleet a tiered topic, and a store that fails, fills up, stalls, loses
// responses and carries requests out late. Fetches and earliest offsets are compared with a model
// (tier_model_test.go), and no garbage may remain. TestFewTieredClusters runs fixed seeds, and
// TestTieredClusters runs random seeds (-tier.seeds). tier_rules_test.go and tier_recovery_test.go
// have a short history for each ordering rule.
//
// The type cluster (cluster*_test.go) runs either workload on a fleet of three or five brokers. The
// world's node is the leader, and the workload treats a leader change as a crash. Followers run
// their background jobs, crash, and lose or fill their disks. Messages are dropped, delayed and
// duplicated, and deposed leaders keep acting as leaders. Replicas are compared with their leader,
// and clones of their disks are started as single nodes. TestFewClusters runs fixed seeds, and
// TestClusters runs random seeds (-cluster.seeds).
//
// # Backups
//
// A site (site*_test.go) is a fleet or a single node whose clients' writes and reads are all
// recorded in logical time. A client (backup_source_test.go) backs it up while the requests of each
// cut are delayed, brokers fail, and logs shrink. The transaction coordinator has goroutines, so a
// client makes its writes instead.
//
// Each backup is restored on one, three or five machines, and a standby site follows all of them.
// backup_restored_test.go checks that a backup with one write also has every write that was
// acknowledged before that one began. It then ends the transactions and the restore, and checks
// that each record takes effect exactly once. TestFewBackups runs fixed seeds, and TestBackups runs
// random seeds (-backup.seeds). backup_rules_test.go has a short history for each rule of the cut.
//
// # Directed tests
//
// Directed tests use a node without random faults. They measure how much a start reads, and run
// cron schedules through daylight saving changes.
//
// # Reproducing a failure
//
// A failure prints its seed, the last operations, and the command that runs only that seed:
//
//	go test -tags assertions ./integration/simulation -run 'TestHistories$' -explore.seed=N
//	go test -tags assertions ./integration/simulation -run 'TestSchedules$' -schedule.seed=N
//
// The index's database has its own goroutines, so a seed may need a few repetitions (-count) to
// fail again.
package simulation
