// Package throttle decides how fast a broker sends and receives copies of replicas.
//
// A broker has one Throttle, which has a Limiter for each direction. A copy asks the Limiter on
// each of its two brokers how many bytes it may move now. Nothing blocks: a copy that gets no bytes
// asks again after the next tick. The ticks are the only time that the package knows, so a
// simulation is deterministic.
//
// The section "Throttled copies" of replication/raftgroup/DESIGN.md has the rules and the reasons.
package throttle
