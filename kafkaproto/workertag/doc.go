// Package workertag encodes what the workers of the chronos command and a broker tell each other
// beyond Kafka's protocol, as tagged fields of a message. A peer that does not
// know a tag skips it, and a value that is too short counts as absent. Numbers are big-endian.
// Package failuretag has the fields of an acknowledgement.
//
// Tag 17228 in a ShareFetch or ShareAcknowledge request has the 4 bytes of the worker's lease. The
// same tag in the response means that the broker honours the lease, and that it puts jobs off:
//
//	1 byte     bit 0 is set if the broker is stopping
//	28 bytes   for each inherited lock: the topic ID, the partition and the offset
//
// Tag 17230 in the response to a renewal has the same 28 bytes for each lock whose job has been
// cancelled.
//
// Tag 17233 in a response with a lease means that the group is a queue. Its 8 bytes are the time
// limit of an attempt in milliseconds, or 0 if there is none.
//
// Tag 17229 in a ShareGroupHeartbeat request is empty, and means that the worker's brake is
// engaged.
//
// Tag 17231 in a group of a ShareGroupDescribe response has the number of HTTP workers in 4 bytes.
//
// Tag 17232 in a topic of an AlterShareGroupOffsets request is empty, and means that a group with
// state in that topic keeps it. The creation of a queue sets it.
package workertag
