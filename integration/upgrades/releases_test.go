package upgrades

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The commits of earlier releases.
const (
	commit020 = "c27d181fe16fb5ee3993dd022fb364e57d43e7a8"
	commit030 = "3b3168f74e8da75b604e279c4d5c17eca16a015f" // writes no sorted copies of scheduled records
	commit040 = "366f4d8ac58e141b48afac434e442d07aa6e5e28"
	commit050 = "2d68c95f589a406683d401618bcbf24c285c6941"
	commit060 = "238f40e1ccccd25200cfc8f9bc073171514b101d"
	commit070 = "6dbec8cc1007f21966b8f3ef92ae4a72a98cadc0"
)

// level070 is the highest feature level of the last release.
const level070 = 7
