// Package operator runs an operator's commands against real servers under load. The tests of
// reassignments, full disks, recoveries and upgrades share it.
//
// [Operator] has the mixed load of package workload, and [Archive] adds state that lasts for a
// whole test. [Busy] saturates the disks, so that the servers write shared files. [Cold] has a
// tiered topic.
package operator
