// Package tiers tests tiered storage with real brokers, SeaweedFS, the Java consumer and kcat.
// `.ci/run tiers` runs it. The small disks need root.
package tiers
