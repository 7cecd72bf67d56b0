// Package input decides how far a partition may deliver while its topic waits for relays.
//
// A leader issues a Ticket with its own clocks. A route then reads its source's high watermarks,
// and returns the ticket once it has committed that far. The partition thus has every operation
// that the source had acknowledged at the ticket's time, and no two machines' clocks are compared.
// cmd/chronos/relay/DESIGN.md has the whole protocol.
package input
