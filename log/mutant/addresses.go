package mutant

// The faults of joining, addresses and placement.
const (
	// BootstrapIgnoresHeartbeats bootstraps a cluster although the brokers of another one send
	// heartbeats.
	BootstrapIgnoresHeartbeats Name = "bootstrap-ignores-heartbeats"
	// MovedNotSought sends heartbeats only to the last known address of a broker.
	MovedNotSought Name = "moved-not-sought"
	// WrongBrokerKept keeps a connection on which another broker responds than the expected one.
	WrongBrokerKept Name = "wrong-broker-kept"
	// AddressShared lets two running brokers advertise one address.
	AddressShared Name = "address-shared"
	// PlacedWithoutQuorum puts new partitions into groups that cannot take writes.
	PlacedWithoutQuorum Name = "placed-without-quorum"
	// ProposalUnchecked stores every proposal that can be applied.
	ProposalUnchecked Name = "proposal-unchecked"
	// CertificatesKept never reads the certificate files again after the start.
	CertificatesKept Name = "certificates-kept"
)

var ofAddresses = []Name{
	BootstrapIgnoresHeartbeats, MovedNotSought, WrongBrokerKept, AddressShared, PlacedWithoutQuorum,
	ProposalUnchecked, CertificatesKept,
}
