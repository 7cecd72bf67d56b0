package command

import (
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/progressbar"
)

// progress returns a bar on standard error, or nil where it would stand in the way of the output.
func (k *kafkaCommand) progress(
	cmd *cobra.Command, prints progressbar.Output, o progressbar.Options,
) *progressbar.Bar {
	if !progressbar.Fits(progressbar.KindOf(os.Stdout), progressbar.KindOf(os.Stderr), prints) {
		return nil
	}
	o.Screen, o.Clock = cmd.ErrOrStderr(), k.clock
	return progressbar.New(o)
}

// bytesOf returns the size of the files, or that of standard input if there are none. It is 0 when
// one of them is no regular file, since only reading it tells how long it is.
func bytesOf(in io.Reader, files []string) (total int64) {
	if len(files) == 0 {
		f, ok := in.(*os.File)
		if !ok {
			return 0
		}
		info, err := f.Stat()
		if err != nil || !info.Mode().IsRegular() {
			return 0
		}
		return info.Size()
	}
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil || !info.Mode().IsRegular() {
			return 0
		}
		total += info.Size()
	}
	return total
}
