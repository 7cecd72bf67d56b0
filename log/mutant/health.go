package mutant

// The faults of hung disks, readiness and health reports.
const (
	// SlowDiskHangs counts a disk as hung although it finishes syncs.
	SlowDiskHangs Name = "slow-disk-hangs"
	// HungBrokerLeads lets a broker whose disk hangs keep sending to its Raft groups.
	HungBrokerLeads Name = "hung-broker-leads"
	// ReadyBeforeInSync reports a broker as ready before its replicas have caught up.
	ReadyBeforeInSync Name = "ready-before-in-sync"
	// CandidateTermShown shows clients the highest term of any member, even if it has no leader.
	CandidateTermShown Name = "candidate-term-shown"
	// IdleLeaderTrusted reports no problem for a leader whose followers cannot form a quorum.
	IdleLeaderTrusted Name = "idle-leader-trusted"
)

var ofHealth = []Name{
	SlowDiskHangs, HungBrokerLeads, ReadyBeforeInSync, CandidateTermShown, IdleLeaderTrusted,
}
