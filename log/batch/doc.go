// Package batch reads and writes Kafka record batches of format v2 in place.
//
// A Batch is a byte slice that holds one complete batch. Its accessors read the 61-byte header
// without decoding or allocating, because a broker reads a few fields of a batch and then moves its
// bytes unchanged. There are two levels of validation:
//
//   - CheckFromClient and CheckStored verify the header, the length and the CRC.
//   - Reader.Next and Reader.Walk verify the framing of every record.
//
// Bytes from a client are untrusted until they have passed both levels. Every length is checked
// against the remaining input before use, varints have a maximum size, and decompression stops at a
// limit that the caller sets. No allocation is sized by an unverified length.
//
// # Layout
//
// All header integers are big-endian. The CRC does not cover bytes 0 to 20, so a broker can set the
// offset and the leader epoch without recomputing it.
//
//	 0 baseOffset int64         21 attributes int16       51 producerEpoch int16
//	 8 batchLength int32 (n-12) 23 lastOffsetDelta int32  53 baseSequence int32
//	12 leaderEpoch int32        27 baseTimestamp int64    57 recordCount int32
//	16 magic int8 (2)           35 maxTimestamp int64     61 records, maybe compressed
//	17 crc uint32 (CRC32C)      43 producerId int64
//
// Kafka defines attribute bits 0-2 (codec), 3 (timestamp type), 4 (transactional), 5 (control) and
// 6 (delete horizon). Clients ignore bits 7-15, and ChronosDB uses some of them. A partition log
// uses bits 13 (AttrMessageIDs) and 14 (AttrDelivery). A staging log, which holds scheduled records
// until they are due, uses bits 8-10 (Kind), 11 (AttrSupersedes) and 12 (AttrSplit).
// CheckFromClient rejects bits 5-15, so only the broker can set them. A batch that was redriven for
// one share group has producerId -1 and baseSequence -0x52445256.
//
// # Control headers
//
// A control header is a record header that instructs the broker: the chronos-schedule-* headers
// schedule a record, and chronos-message-id deduplicates it. Control headers are unrelated to
// Kafka's control batches. ParseControl parses them, and WalkIDs only lists their IDs. Package
// timetext has the syntax of their times and delays.
//
// The package keeps no state except pools of buffers, and reads no clock. It is safe for concurrent
// use as long as goroutines do not share values.
package batch
