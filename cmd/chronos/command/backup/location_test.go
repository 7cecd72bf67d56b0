package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestOpenStoreRefusesAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "backup.tar")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := openStore(t.Context(), clock.Real(), file, storeFlags{})
	if err == nil || !strings.Contains(err.Error(), "is a file") {
		t.Errorf("got the error %v", err)
	}
}
