// Command nats lets the benchmark compare chronos with NATS. It contains the NATS server, with
// JetStream and message schedules (ADR-51), and a client that generates the benchmark's loads. It
// is a separate module so that no other code depends on NATS. integration/bench builds it and runs
// it in child processes.
//
//	nats serve ADDR HTTP-ADDR DIR default|always
//	                   run a server until SIGTERM
//	nats accept ADDR   publish at full speed for a fixed time
//	nats fill ADDR     publish a fixed number of messages
//	nats deliver ADDR  schedule messages at a rate and measure their lateness
//	nats probe ADDR    schedule one message and measure its lateness
//	nats traffic ADDR  publish and consume at a steady rate until stdin is closed
//	nats consume ADDR  read the messages that "fill -plain" published
//	nats sync ADDR     publish with one message in flight
//
// The mode "default" keeps the sync_interval of two minutes, so an acknowledged message may not be
// on disk. The mode "always" syncs before each acknowledgement, as chronos does. Each client
// command prints its result as one JSON object, with durations in nanoseconds. -h lists its flags.
package main
