package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// version is the version of ChronosDB. packaging/build reads this line, and a test requires the
// Helm chart to agree with it.
const version = "0.7.0"

// pseudoVersion matches the time and the commit in the module version of an untagged commit.
var pseudoVersion = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})$`)

// versionText describes the build of this binary.
func versionText() string {
	commit := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		commit = commitText(info)
	}
	return fmt.Sprintf("chronos %s%s, %s %s/%s", version, commit,
		runtime.Version(), runtime.GOOS, runtime.GOARCH)
}

// commitText describes the commit that the Go toolchain recorded. It is empty if there is none.
func commitText(info *debug.BuildInfo) string {
	var commit, date, changed string
	// go install MODULE@COMMIT records the commit only in the module's version.
	if found := pseudoVersion.FindStringSubmatch(info.Main.Version); found != nil {
		if at, err := time.Parse("20060102150405", found[1]); err == nil {
			commit, date = found[2], " of "+at.Format(time.RFC3339)
		}
	}
	for _, setting := range info.Settings {
		switch {
		case setting.Key == "vcs.revision":
			commit = setting.Value
		case setting.Key == "vcs.time":
			date = " of " + setting.Value
		case setting.Key == "vcs.modified" && setting.Value == "true":
			changed = " with local changes"
		}
	}
	if commit == "" {
		return ""
	}
	return fmt.Sprintf(", commit %.12s%s%s", commit, date, changed)
}

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version and build information",
		Args:  usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), versionText())
			return err
		},
	}
}
