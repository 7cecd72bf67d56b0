// Package tiers tests tiered storage with real brokers, SeaweedFS, the Java consumer and kcat.
//
// `.ci/run tiers` writes ten times the capacity of three small disks to tiered topics, while it
// kills brokers and SeaweedFS. Both consumers then read everything. It needs root for the disks,
// a JDK and Maven. An oracle also judges a workflow queue whose jobs are only in the store.
package tiers
