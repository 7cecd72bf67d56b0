// Package quota enforces Kafka client quotas.
//
// Each quota entity (a client ID, a user or an IP address) has a leaky bucket per quota. Usage
// fills the bucket, and the bucket drains at the allowed rate. It may hold ten seconds of that
// rate, which matches Kafka's eleven one-second sample windows. Above that level, the entity is
// throttled until the excess has drained. The request that exceeds the quota is still served, and
// the throttle time applies afterwards.
//
// Kafka's precedence rules decide which quota applies to a client and which clients share it. User
// quotas take precedence over client ID quotas, and an explicit name over a default.
package quota
