// Package placement chooses the brokers of a Raft group (Fill, MoreGroups, Widen) and the Raft
// group of a new partition (Spread). A pool is the set of Raft groups that have one replication
// factor. The package uses weighted rendezvous hashing with rack awareness and bounded loads.
// It also plans how existing partitions move (PlanBalance, PlanRemoval, PlanReplicas).
//
// The functions only make proposals. The caller stores the results in the metadata, so nothing
// moves by itself. The results do not depend on the order of the inputs, and the inputs are not
// modified.
//
// These figures are for three replicas, from go test -v -run 'Balance$|Moves'
// ./replication/placement:
//
//	brokers                               1     2     3     4     5    10   100  1000
//	load of the fullest broker relative to its fair share, with 12 partitions per broker
//	  leaders                          1.00  1.00  1.00  1.00  1.00  1.00  1.00  1.00
//	  replicas                         1.00  1.00  1.00  1.00  1.00  1.00  1.00  1.00
//	  replicas, 3 racks                1.00  1.00  1.00  1.33  1.67  1.17  1.08  1.08
//	  replicas, weights 1:2            1.00  1.00  1.33  1.12  1.05  1.00  1.08  1.08
//	percentage of proposals that change when one broker is added, or removed again
//	  ideal                            50.0  33.3  25.0  20.0  16.7   9.1  0.99  0.10
//	  members (Fill)                   50.0  33.3  24.6  20.1  16.8   8.9  0.93  0.11
//	  leaders, 1 topic x 10,000        50.0  33.6  25.0  20.2  17.2   9.4  1.81  0.58
//	  leaders, 1,000 topics x 1        49.3  36.6  25.9  22.8  20.6  16.1  10.0  0.10
//
// The bound on the load of leaders makes more leaders change than the ideal. Replicas are uneven
// where racks or weights force it: a rack with few brokers still holds a replica of every
// partition. They are also uneven after a restore or an added broker, until a PlanBalance.
//
// # Plans
//
// A plan works on pieces: Raft groups, and the parts that it splits off them. PlanBalance repeats
// five steps until nothing changes: split, mend racks, level replicas, level leaders, and undo the
// splits whose parts have stayed together.
//
// These figures are for 2,000 partitions of log-normal size and traffic, with three replicas. The
// cluster grows from left to right, with one PlanBalance for each column. They are the means of ten
// seeds, from go test -v -run TestGrowth ./replication/placement:
//
//	brokers                                         3     4     6    12    50
//	bytes stored, fullest broker / mean          1.00  1.02  1.03  1.02  1.02
//	bytes written, busiest leader / mean         1.02  1.03  1.05  1.06  1.12
//	bytes copied / bytes that the brokers lack      -  0.98  1.00  1.00  1.00
//	Raft groups                                     7    12    21    45   190
//
// For 250 brokers and 100,000 partitions, PlanBalance takes 0.4 to 1.3 s on one core of an AMD
// EPYC, and the other plans take less than 50 ms (go test -bench Plans).
package placement
