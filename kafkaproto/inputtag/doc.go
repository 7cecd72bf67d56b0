// Package inputtag has the tagged fields with which a relay talks to a topic that waits for it.
// Kafka skips them.
//
//	where                                value
//	a ListOffsets request                the route's transactional ID
//	a partition of its response          a new ticket of package input
//	a partition of a later request       a ticket whose input is copied
//	a partition of a Produce request     empty: the timestamps are the source's append times
package inputtag
