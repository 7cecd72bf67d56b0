package mutant

// The faults of forced recovery: each leaves out a rule of replication/cluster/DESIGN.md.
const (
	// RecoveryIgnoresReachable removes a broker that still runs.
	RecoveryIgnoresReachable Name = "recovery-ignores-reachable"
	// RecoveryIgnoresSilent plans without a broker that is silent and not named as lost.
	RecoveryIgnoresSilent Name = "recovery-ignores-silent"
	// RecoveryTakesAnySurvivor restarts a group from its first survivor instead of its best.
	RecoveryTakesAnySurvivor Name = "recovery-takes-any-survivor"
	// RecoveryComparesEnds treats two logs as equal if they have the same length.
	RecoveryComparesEnds Name = "recovery-compares-ends"
	// RecoveryIgnoresOutgoing looks only at the new voters of a joint change.
	RecoveryIgnoresOutgoing Name = "recovery-ignores-outgoing"
	// RecoveryKeepsCount lets peers report a forced member as outdated again.
	RecoveryKeepsCount Name = "recovery-keeps-count"
	// RecoveryReusesIDs assigns disk incarnations and producer IDs that the lost brokers may have
	// used.
	RecoveryReusesIDs Name = "recovery-reuses-ids"
	// RecoveryAnyPlan carries out a plan that loses other records than the confirmed one.
	RecoveryAnyPlan Name = "recovery-any-plan"
	// RemovedBrokerReturns lets a broker run that a recovery has removed.
	RemovedBrokerReturns Name = "removed-broker-returns"
	// NeededBrokerExits ends a broker with outdated metadata although a group needs its replica.
	NeededBrokerExits Name = "needed-broker-exits"
	// UpgradeIgnoresSilent raises the feature level while a broker is down.
	UpgradeIgnoresSilent Name = "upgrade-ignores-silent"
)

var ofRecovery = []Name{
	RecoveryIgnoresReachable, RecoveryIgnoresSilent, RecoveryTakesAnySurvivor, RecoveryComparesEnds,
	RecoveryIgnoresOutgoing, RecoveryKeepsCount, RecoveryReusesIDs, RecoveryAnyPlan,
	RemovedBrokerReturns, NeededBrokerExits, UpgradeIgnoresSilent,
}
