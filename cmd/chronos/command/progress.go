package command

import (
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/progressbar"
)

// Progress returns a progress bar on standard error, or nil if a bar would interfere with the
// output.
func (k *Kafka) Progress(
	cmd *cobra.Command, prints progressbar.Output, o progressbar.Options,
) *progressbar.Bar {
	if !progressbar.Fits(progressbar.KindOf(os.Stdout), progressbar.KindOf(os.Stderr), prints) {
		return nil
	}
	o.Screen, o.Clock = cmd.ErrOrStderr(), k.Clock
	return progressbar.New(o)
}

// bytesOf returns the total size of the files, or the size of standard input if there are no files.
// It returns 0 if any input is not a regular file, because the size is then unknown.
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
