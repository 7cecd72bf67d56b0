// Package assignor implements the server-side partition assignors of KIP-848.
//
// An assignor is a pure, deterministic function. It maps the members' subscriptions, the topics'
// partition counts and the previous target assignment to a new target assignment. Package consumer
// handles epochs and revocation.
//
// The package has Kafka's two assignors. [Uniform] balances the partitions as evenly as the
// subscriptions allow, and moves as few as it can. [Range] gives a member the same partition
// numbers of every topic, which joins need, and is not sticky. As in Kafka 4, neither considers
// racks.
package assignor
