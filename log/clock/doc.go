// Package clock is the only source of time in ChronosDB.
//
// Every component that needs the time or a timer takes a [Clock] from its options. A server uses
// [Real]. A test uses a [Manual] clock and advances it explicitly, so it can test a delay of thirty
// days without sleeping. A server for the tests of applications uses an [Advanceable] clock.
//
// A broker makes its time-based decisions through a [Guard], the clock guard, which detects jumps
// of the system clock. DESIGN.md has its rules. The package distinguishes four kinds of time:
//
//   - Wall time is the system clock, which can be set forward or back.
//   - Elapsed time is monotonic. On Linux it counts from boot and includes suspension.
//   - Running time is monotonic and counts from the start of the process. Timers use it.
//   - Server time is the guard's result. It equals wall time while the clock is trusted. Otherwise
//     it continues from its last value at the rate of elapsed time.
//
// The clock is skewed while it is untrusted or set back by more than [Limits.Jump]. A [Step] is a
// change of server time from a skewed state, and an [Epoch] is a period of skewed time between
// steps. A step is settled once the partitions have corrected the due times that it affects.
//
// [UnixMs] is the unit of every stored or compared timestamp: whole milliseconds since the Unix
// epoch, as in Kafka's record format. Conversions round the current time down and due times up, so
// that nothing becomes due early.
package clock
