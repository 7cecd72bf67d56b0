// Package peer is the network between brokers: a bounded, best-effort datagram service over TCP.
// A frame may be lost, but it is never corrupted or doubled. What frames mean, and who has sent
// them, is known only above.
//
// # Owners
//
// A broker writes frames only on connections that it has dialled. A lane is the way to one address
// for urgent frames or for the others: a queue, a goroutine that dials and writes, and at most one
// connection. That connection has two more goroutines: one waits for its end, one for a write that
// is stuck. An accepted connection has one goroutine, which reads. Close waits for them all.
// With TLS, one more goroutine reloads the certificates.
//
// # Bounds
//
// A lane queues bulkBytesMax or urgentBytesMax in laneFramesMax frames, beside the one queueful
// that it is writing, and there are lanesMax lanes (lane.go). acceptedMax connections are read,
// greetingMax of them before the end of their preface (accept.go). A length that is merely claimed
// costs trustedBytesMax (frame.go). The log remembers complaintsMax causes (complaints.go). The
// time for a name, a dial, a preface and a write is bounded by resolveWithin, dialWithin,
// prefaceWithin and stallMax.
//
// # Bytes on the wire
//
// After the TLS handshake, if there is one, the dialler sends a preface and the other side answers
// with its own:
//
//	"CHRPEER"  version (1 byte, now 1)  "\r\n"
//
// From here on numbers are big-endian. The dialler ends its preface with a ticket,
// which keeps the frames of a lane in order from one connection to the next:
//
//	lane (8 random bytes)  number of the dial (8 bytes)
//
// If the top bit of that number is set, the other side may introduce itself, and then writes no
// more. The dialler does not wait for that:
//
//	length (2 bytes)  bytes of Identity.Introduction
//
// Then come the dialler's frames:
//
//	length (4 bytes, below 2 GiB)  CRC-32C of the bytes (4 bytes)  bytes
package peer
