package remote

import (
	"fmt"
	"io"
	"os"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
)

// valueBytesMax limits the size of a value that ReadValue reads. No server accepts a larger
// request.
const valueBytesMax = defaults.RequestBytesMax

// ReadValue reads all of in as a record value. If in is a terminal, it first prints to screen how
// to end the input.
func ReadValue(in io.Reader, screen io.Writer) ([]byte, error) {
	if f, ok := in.(*os.File); ok && output.IsTerminal(f) {
		fmt.Fprintln(screen, "type the value, and end it with Ctrl-D on a line of its own")
	}
	value, err := io.ReadAll(io.LimitReader(in, valueBytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("read the value: %w", err)
	}
	if len(value) > valueBytesMax {
		return nil, fmt.Errorf("the value exceeds the maximum request size of %s",
			flagvalue.FormatSize(valueBytesMax))
	}
	return value, nil
}
