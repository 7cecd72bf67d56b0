// Package failuretag encodes the explanation of a failed attempt as a tagged field. Kafka's
// acknowledgements have no field for it. The workers of the chronos command add the field to an
// acknowledgement batch of ShareFetch or ShareAcknowledge. A broker that does not know the tag
// skips it, as the protocol requires.
//
// The tag is 17224, and its value has two parts:
//
//	4 bytes   the shortest time before the next attempt, in milliseconds, unsigned and big-endian
//	the rest  the reason, in UTF-8
//
// A delay of more than 49 days does not fit. Those 4 bytes then have their largest value, and tag
// 17227 has the milliseconds in 8 bytes.
//
// Tag 17226 makes a release use no attempt. Its one byte is 1 for a job that is put off, and 2 for
// one that is interrupted. It counts only together with the first tag.
package failuretag
