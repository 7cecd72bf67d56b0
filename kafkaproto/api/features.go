package api

import "github.com/twmb/franz-go/pkg/kmsg"

// feature is something that clients begin to use when the cluster says that it is finalized
// (KIP-584), without asking for each API that it takes.
type feature struct {
	name  string
	level int16 // the highest, and the one in force
	// apis are what clients use then, by key, in the version that they need.
	apis map[int16]int16
}

var features = []feature{
	// Consumer groups whose members the server assigns partitions to (KIP-848).
	{name: "group.version", level: 1, apis: map[int16]int16{68: 1, 69: 0}},
	// Share groups (KIP-932), from level 2 on with dead letters (KIP-1191).
	{name: "share.version", level: 2, apis: map[int16]int16{76: 1, 77: 1, 78: 2, 79: 2}},
	// Produce and TxnOffsetCommit put partitions into the transaction, EndTxn raises the epoch.
	{name: "transaction.version", level: 2, apis: map[int16]int16{0: 12, 26: 5, 28: 5}},
}

// isServed says that everything behind the feature is in the table.
func (f *feature) isServed(rows map[int16]row) bool {
	for key, version := range f.apis {
		if r, ok := rows[key]; !ok || r.max < version {
			return false
		}
	}
	return true
}

// featuresFromZero is the first version of ApiVersions whose clients can read that a feature is
// supported from level 0 on; the others get to know only what is finalized (KAFKA-17492).
const featuresFromZero = 4

// addFeatures lists the features that are served, each finalized at its level. They are in no
// version before 3.
func (s *Service) addFeatures(out *kmsg.ApiVersionsResponse) {
	for i := range features {
		f := &features[i]
		if !f.isServed(s.rows) {
			continue
		}
		if out.Version >= featuresFromZero {
			supported := kmsg.NewApiVersionsResponseSupportedFeature()
			supported.Name, supported.MaxVersion = f.name, f.level
			out.SupportedFeatures = append(out.SupportedFeatures, supported)
		}
		finalized := kmsg.NewApiVersionsResponseFinalizedFeature()
		finalized.Name = f.name
		finalized.MinVersionLevel, finalized.MaxVersionLevel = f.level, f.level
		out.FinalizedFeatures = append(out.FinalizedFeatures, finalized)
	}
	// Clients ignore the features at an epoch below 0.
	out.FinalizedFeaturesEpoch = 0
}
