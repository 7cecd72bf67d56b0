// Package schedulemodel is a reference model of scheduled delivery, for randomized fault-injection
// tests. It uses plain maps and brute force, and shares no code with the server.
//
// A test reports to a [Model], in order, what producers and operators did to one partition. The
// model then checks each delivery that a consumer reads. Each occurrence must be delivered exactly
// once, at a time that its schedule allows, in due order, and not after its cancellation or expiry.
// Where a crash or a lost response leaves several outcomes possible, the model accepts all of them.
//
// [OneShots] is a simpler model of non-recurring records across all partitions of a topic.
// [NextCron] computes cron times by testing every second.
package schedulemodel
