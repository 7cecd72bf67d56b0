// Package relay copies the committed records of topics from one Kafka or ChronosDB cluster to
// another, exactly once. It is the client behind chronos relay. DESIGN.md has its invariants.
package relay
