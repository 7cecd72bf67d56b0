package api

import "github.com/twmb/franz-go/pkg/kmsg"

// feature is a feature flag (KIP-584). Once the cluster reports it as finalized, clients use it
// without checking each API that it requires.
type feature struct {
	name  string
	level int16 // the highest supported level, which is also the finalized level
	// apis maps the key of each API that the feature requires to the minimum version.
	apis map[int16]int16
}

var features = []feature{
	// Consumer groups with server-side assignment (KIP-848).
	{name: "group.version", level: 1, apis: map[int16]int16{68: 1, 69: 0}},
	// Share groups (KIP-932). Level 2 adds dead-letter topics (KIP-1191).
	{name: "share.version", level: 2, apis: map[int16]int16{76: 1, 77: 1, 78: 2, 79: 2}},
	// Produce and TxnOffsetCommit add partitions to the transaction, and EndTxn bumps the epoch.
	{name: "transaction.version", level: 2, apis: map[int16]int16{0: 12, 26: 5, 28: 5}},
}

// isServed reports whether rows has every API version that the feature requires.
func (f *feature) isServed(rows map[int16]row) bool {
	for key, version := range f.apis {
		if r, ok := rows[key]; !ok || r.max < version {
			return false
		}
	}
	return true
}

// featuresFromZero is the first ApiVersions version whose clients accept a supported feature with
// minimum level 0. Older clients receive only the finalized features (KAFKA-17492).
const featuresFromZero = 4

// addFeatures adds the supported features to out, each finalized at its level. Versions before 3 do
// not encode them.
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
	// Clients ignore the features if the epoch is negative.
	out.FinalizedFeaturesEpoch = 0
}
