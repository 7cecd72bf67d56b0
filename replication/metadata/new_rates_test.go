package metadata

import "testing"

func TestANewRateHasNoUnitM(t *testing.T) {
	stored := map[string]string{ConfigShareRate: "7/M"}
	for text, isRefused := range map[string]bool{"100/M": true, "5 per 2M ": true, "7/M": false, "100/MIN": false} {
		err := CheckNewRates(stored, map[string]*string{ConfigShareRate: &text, ConfigShareKeyRate: nil})
		if (err != nil) != isRefused {
			t.Errorf("%q: %v", text, err)
		}
	}
}
