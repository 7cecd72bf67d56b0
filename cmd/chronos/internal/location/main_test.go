package location

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m) }
