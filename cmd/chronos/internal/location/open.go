package location

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/objectstore/s3"
)

// S3 holds the values of the --s3- flags. They do not affect a directory.
type S3 struct{ Endpoint, Region, Addressing, Encryption, KMSKey string }

// Setting is a flag whose default comes from an environment variable.
type Setting struct {
	Flag, Variable string
	Value          *flagvalue.Value[string]
	Usage          string
}

// Register adds the flag.
func (s Setting) Register(flags *pflag.FlagSet) {
	flags.Var(s.Value, s.Flag, fmt.Sprintf("%s (default $%s)", s.Usage, s.Variable))
}

// ReadEnvironment applies the variable, unless the flag is set.
func (s Setting) ReadEnvironment() error {
	text := os.Getenv(s.Variable)
	if *s.Value.Target != "" || strings.TrimFunc(text, flagvalue.Invisible) == "" {
		return nil
	}
	if err := s.Value.Set(text); err != nil {
		return usage.Errorf("environment variable %s: %v", s.Variable, err)
	}
	return nil
}

func (f *S3) settings() []Setting {
	return []Setting{
		{
			"s3-addressing", "CHRONOS_S3_ADDRESSING", flagvalue.OneOf(&f.Addressing, s3.AddressingStyles...),
			"whether requests have the bucket in the path or in the host name",
		},
		{
			"s3-sse", "CHRONOS_S3_SSE", flagvalue.OneOf(&f.Encryption, s3.Encryptions...),
			"the server-side encryption that uploads request",
		},
		{
			"s3-sse-kms-key", "CHRONOS_S3_SSE_KMS_KEY", flagvalue.Text(&f.KMSKey, "key"),
			"the ID or ARN of the KMS key for server-side encryption",
		},
	}
}

// Register adds the flags. An empty value means the default.
func (f *S3) Register(flags *pflag.FlagSet) {
	flags.Var(flagvalue.Optional(flagvalue.Text(&f.Endpoint, "URL")), "s3-endpoint",
		"the URL of S3-compatible storage (default $AWS_ENDPOINT_URL, or Amazon S3)")
	flags.Var(flagvalue.Optional(flagvalue.Text(&f.Region, "region")), "s3-region",
		"the region of the bucket (default $AWS_REGION, or detected)")
	for _, s := range f.settings() {
		s.Value = flagvalue.Optional(s.Value)
		s.Register(flags)
	}
}

// ReadEnvironment sets the settings that no flag has set.
func (f *S3) ReadEnvironment() error {
	for _, s := range f.settings() {
		if err := s.ReadEnvironment(); err != nil {
			return err
		}
	}
	return nil
}

func (l Location) s3Options(c clock.Clock, f S3) s3.Options {
	return s3.Options{
		Bucket: l.Bucket, Prefix: l.Prefix, Endpoint: f.Endpoint, Region: f.Region,
		Addressing: f.Addressing, Encryption: f.Encryption, KMSKey: f.KMSKey, FS: vfs.OS(), Clock: c,
	}
}

// Check refuses malformed settings. It sends no request.
func (l Location) Check(f S3) error {
	if l.Bucket != "" {
		return l.s3Options(nil, f).Check()
	}
	if info, err := os.Stat(l.Dir); err == nil && !info.IsDir() {
		return usage.Errorf("%s is a file; %s", l.Dir, locationForms)
	}
	return nil
}

// MissingScheme returns "" unless a location is a directory, and the settings suggest a bucket.
func MissingScheme(text string, f S3) string {
	l, _ := Parse(text) // A malformed location has no directory.
	if f == (S3{}) || l.Dir == "" || filepath.IsAbs(l.Dir) || strings.HasPrefix(text, ".") {
		return ""
	}
	return fmt.Sprintf("the location %s has no s3://, so it is a local directory, and the --s3- "+
		"settings do not apply to it", l.Dir)
}

// Open opens the store. It changes nothing there.
func (l Location) Open(ctx context.Context, c clock.Clock, f S3) (objectstore.Store, error) {
	if err := l.Check(f); err != nil {
		return nil, err
	}
	if l.Bucket != "" {
		return s3.Open(ctx, l.s3Options(c, f))
	}
	return objectstore.NewDir(vfs.OS(), l.Dir), nil
}

// IsIn reports whether l is dir or a directory below it.
func (l Location) IsIn(dir string) bool {
	outer := Ancestors(dir)
	return len(outer) > 0 && slices.Contains(Ancestors(l.Dir), outer[0])
}
