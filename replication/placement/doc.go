// Package placement proposes which brokers a group has (Fill, MoreGroups, Widen) and which group a
// new partition goes to (Spread), by weighted rendezvous hashing with racks and bounded loads. It
// only proposes: results are stored in the metadata, so nothing moves unless the caller asks. They
// do not depend on the order of brokers or of the pool, and no input is changed.
//
// Measured by go test -v -run 'Balance$|Moves' ./replication/placement, with three copies:
//
//	brokers                               1     2     3     4     5    10   100  1000
//	the fullest broker, in times its share of a topic with 12 partitions for each broker
//	  leaders                          1.00  1.00  1.00  1.00  1.00  1.00  1.00  1.00
//	  replicas                         1.00  1.00  1.00  1.22  1.17  1.25  1.67  1.83
//	  replicas, 3 racks                1.00  1.00  1.00  1.33  1.67  1.33  1.50  1.58
//	  replicas, weights 1:2            1.00  1.00  1.33  1.46  1.24  1.25  1.75  2.08
//	percent proposed otherwise with one broker more, or when that one leaves again
//	  ideal                            50.0  33.3  25.0  20.0  16.7   9.1  0.99  0.10
//	  members (Fill)                   50.0  33.3  24.6  20.1  16.8   8.9  0.93  0.11
//	  leaders, 10,000 of one topic     50.0  33.6  25.0  20.2  17.2   9.4  1.81  0.58
//	  leaders, 1,000 topics of one     49.3  36.6  25.9  22.8  20.6  16.1  10.0  0.10
//
// Only leaders are bounded, at the price that more than the ideal moves. Replicas scatter, for a
// broker is in only a dozen groups, and a rack with few brokers still has a copy of everything.
package placement
