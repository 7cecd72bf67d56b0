package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestFeaturesNeedTheirAPIs checks that a feature is advertised only if all its APIs are supported,
// because clients use them without checking.
func TestFeaturesNeedTheirAPIs(t *testing.T) {
	rows := map[int16]row{0: {max: 13}, 26: {max: 5}, 28: {max: 5}}
	s := &Service{rows: rows}
	out := kmsg.ApiVersionsResponse{Version: featuresFromZero}
	s.addFeatures(&out)
	if len(out.FinalizedFeatures) != 1 || len(out.SupportedFeatures) != 1 ||
		out.FinalizedFeatures[0].Name != "transaction.version" ||
		out.FinalizedFeatures[0].MaxVersionLevel != 2 || out.SupportedFeatures[0].MaxVersion != 2 {
		t.Errorf("listed %+v", out)
	}
	for _, change := range []func(){
		func() { rows[28] = row{max: 4} },
		func() { delete(rows, 28) },
	} {
		change()
		out = kmsg.ApiVersionsResponse{Version: featuresFromZero}
		s.addFeatures(&out)
		if len(out.FinalizedFeatures) > 0 || len(out.SupportedFeatures) > 0 {
			t.Errorf("without TxnOffsetCommit it lists %+v", out)
		}
	}
}
