// Package peer is the transport between brokers: a bounded, best-effort datagram service over TCP.
// A frame may be lost, but it is never corrupted or duplicated. The package does not interpret
// frames or identify their senders; its caller does.
//
// # Goroutines
//
// A broker writes frames only on connections that it has dialed. Each remote address has two send
// queues, one for urgent frames and one for bulk frames. A sendQueue has a goroutine that dials and
// writes, and at most one connection. That connection has two more goroutines, which detect a
// disconnect and a stalled write. An accepted connection has one goroutine, which reads. Close
// waits for all of these. With TLS, one more goroutine reloads the certificates.
//
// # Limits
//
//   - A send queue holds up to queueFramesMax frames and bulkBytesMax or urgentBytesMax bytes, plus
//     as much again that is being written. There are at most queuesMax queues (send_queue.go).
//   - At most acceptedMax inbound connections are open, and at most handshakesMax of them are in
//     their handshake (accept.go).
//   - A frame header alone allocates at most preallocBytesMax (frame.go).
//   - The log rate limiter tracks at most logKeysMax causes (log_limiter.go).
//   - Name resolution, dialing, the preface and writes time out after resolveTimeout, dialTimeout,
//     prefaceTimeout and stallMax.
//
// # Wire format
//
// After the optional TLS handshake, the dialer sends a preface and the acceptor responds with its
// own:
//
//	"CHRPEER"  version (1 byte, currently 1)  "\r\n"
//
// All later numbers are big-endian. The dialer then sends a connection ID, which keeps the frames
// of a send queue in order across reconnects:
//
//	queue ID (8 random bytes)  dial number (8 bytes)
//
// If the top bit of the dial number is set, the acceptor may send an introduction that identifies
// it. It writes nothing after that. The dialer does not wait for the introduction:
//
//	length (2 bytes)  bytes of Identity.Introduction
//
// The dialer's frames follow:
//
//	length (4 bytes, below 2 GiB)  CRC-32C of the payload (4 bytes)  payload
package peer
