package metadata

import (
	"maps"
	"testing"
)

func TestAnOlderJobTakesABackupThatOnlyThisLevelRestores(t *testing.T) {
	image, defaults := newImage(), map[string]string{ConfigRetentionMs: "5"}
	image.level = FeatureLevel
	whole, err := image.Encode()
	if err != nil {
		t.Fatal(err)
	}
	for _, known := range []int{FeatureLevel - 1, FeatureLevel} {
		encoded, stated, err := Understate(whole, defaults, known)
		if err != nil {
			t.Fatal(err)
		}
		seen, err := DecodeImage(encoded)
		_, refusal := ParseConfigs(stated)
		if isOlder := known < FeatureLevel; err != nil || (seen.Level() < FeatureLevel) != isOlder ||
			(refusal != nil) != isOlder {
			t.Errorf("a job of level %d sees level %d and the defaults %v: %v", known, seen.Level(), stated, err)
		}
		restored, kept, err := DecodeBackup(encoded, stated)
		if err != nil || restored.Level() != FeatureLevel || !maps.Equal(kept, defaults) {
			t.Errorf("its backup has level %d and the defaults %v: %v", restored.Level(), kept, err)
		}
	}
}
