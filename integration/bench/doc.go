// Command bench measures a built chronos server against a reference that does the least a server
// can: it parses each request, checks each batch's checksum, answers, and drops the records.
//
// Server, reference and client are three processes on the same machine, and the runs of reference
// and server alternate, because wall rates are only comparable within the same minute. Each figure
// is that of the run with the median rate; none is left out, and all are printed below each table.
// The reference is this same program, started with the argument "drop", so that its absolute
// figures can be compared from one version of the server to the next. To consumers it sends one
// batch from its memory again and again. Started with "kfake" it is the peer: the Kafka of franz-go
// for tests, on disk, with fsync. CPU time is that of the processes, from /proc.
//
// The sections "groups", "transactions" and "rebalance" have goals, but no reference. Nor have
// those about share groups: "share" is the rate of one, "redelivery" the time from the end of a
// lock to the next member, and "locked" the memory of a million locked records.
//
// The sections about schedules ("schedule", "lateness", "burst", "spread", "pending", some six
// minutes) have two more in turn with the server. Started with "timer" this program is the floor of
// lateness: it wakes at each due time, syncs, and sends. And integration/nats, built from its own
// module, is the NATS server with message schedules, as it comes and with a sync before each
// acknowledgement.
//
//	go run ./integration/bench                       everything, half an hour and 60 GB of disk
//	go run ./integration/bench -quick                short runs, four minutes: figures are rough
//	go run ./integration/bench -sections sync,hot
//	go run ./integration/bench -markdown             tables to paste
//
// # Two servers
//
// With -against this server is compared with another one, such as the last release, in place of the
// references:
//
//	go run ./integration/bench -against ../release/chronos
//	go run ./integration/bench -against ../release/chronos -sections produce -only "message ids"
//
// Three take part in each turn: this server, the other one, and the other one again, each on an
// empty data directory of its own. The second run of the other one shows how far a server is from
// itself on this machine, without which no difference means anything. A table has for each figure
// the medians over all turns of this server and of the other; the median of their ratio in one
// turn; the same ratio of the other one with itself, with its least and greatest; how far the two
// runs of the other one typically are apart, as the median of all turns; and in how many turns this
// server was the worst and the best of the three. This server is WORSE if by the median it is
// further behind the other than that one's two runs are apart, and the worst in two of three turns.
// Otherwise it is no further from it than it is from itself. Less than one percent is no
// difference, and there is no verdict below five turns. Of servers that are equally fast, about one
// figure in twenty is called WORSE by six turns, and one in a hundred by twelve (-runs 12; six are
// the default here).
//
// What could favour one of them is kept away. The order changes from turn to turn, each followed by
// its mirror image, so that what drifts evenly cancels. Before the next run the data is deleted,
// the disk has taken all that is dirty, and this process has collected its garbage. Both servers
// are copied to the measured disk first, and it is said if they were built in different ways. On a
// machine with other work the CPU time of a record is steadier than any rate.
//
// All rows of all sections take part, but for "peer", "sustained", "idle" and the growth of one
// log; with six turns that takes hours, so choose with -sections, and with -only by a part of a
// row's name.
//
// # The race
//
// With -race this server is compared with Apache Kafka and NATS, each as it comes and with a sync
// before each acknowledgement. A racer is a server in one configuration, a heat one work that
// several do in turns, a result one figure of a heat. Heats only note figures; medians, ratios,
// goals and bounds are computed from these alone. docs/performance.md has the method.
//
//	go run ./integration/bench -race -markdown -plot docs/race.svg
//	go run ./integration/bench -race -only consume
//	go run ./integration/bench -race -only "sync produce" -profile perf.data
//
// # Three brokers
//
// With -cluster the racers are clusters of three, ours and Kafka's, and a single node of ours; some
// heats kill, stop or restart a broker. A row that fails is shown so, and the others go on.
//
//	go run ./integration/bench -cluster -markdown
//	go run ./integration/bench -cluster -kafka=false -only "SIGSTOP|restart"
//	go run ./integration/bench -cluster -only pending -cluster-pending 10000000
//	go run ./integration/bench -cluster -only busy -profile perf.data
//
// # Flags
//
// -runs and -seconds set how often and how long each case runs, -bin names a built server
// (default: build ./cmd/chronos), -dir the folder for its data (default: the temporary folder;
// its disk is the one that is measured). The section "sustained" is left out of a quick run. The
// sizes of the schedule sections are flags too: -pending 100000000 -kinds plain is the largest one,
// by hand, some 20 GB; -nats-pending 0 leaves NATS out of a section, as -nats=false out of all.
package main
