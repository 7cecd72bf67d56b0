package backup

import (
	"cmp"
	"context"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/location"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// locationHelp is the paragraph about LOCATION in the help of each command that takes one.
const locationHelp = `LOCATION is a directory on this machine, or s3://BUCKET/PREFIX.
The credentials for S3 come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,
from an AWS profile, or from the role of the pod, container or instance.`

// storeFlags are the settings of a location. Only keyFile affects a directory.
type storeFlags struct {
	location.S3
	keyFile string
}

func (f *storeFlags) keySetting() location.Setting {
	return location.Setting{
		Flag: "key-file", Variable: keyFileEnv, Value: flagvalue.Text(&f.keyFile, "file"),
		Usage: "the age keys of encrypted backups; a restore needs a secret key",
	}
}

func (f *storeFlags) register(flags *pflag.FlagSet) {
	f.Register(flags)
	f.keySetting().Register(flags)
}

// readEnvironment sets the settings that no flag has set.
func (f *storeFlags) readEnvironment() error {
	return cmp.Or(f.keySetting().ReadEnvironment(), f.ReadEnvironment())
}

// checkScheme refuses a bucket that has lost its s3://, because its backups would stay on this
// machine.
func (f *storeFlags) checkScheme(text string) error {
	if problem := location.MissingScheme(text, f.S3); problem != "" {
		return usage.Errorf("%s; write s3://%s, or ./%[2]s for the directory", problem, text)
	}
	return nil
}

// openStore opens the store at a LOCATION argument, with its keys. It changes nothing there.
func openStore(
	ctx context.Context, c clock.Clock, text string, f storeFlags,
) (objectstore.Store, error) {
	l, err := location.Parse(text)
	if err != nil {
		return nil, usage.Errorf("%v", err)
	}
	if err := f.readEnvironment(); err != nil {
		return nil, err
	}
	var keys *backup.Keys
	if f.keyFile != "" {
		if keys, err = readKeys(f.keyFile); err != nil {
			return nil, err
		}
	}
	s, err := l.Open(ctx, c, f.S3)
	if err != nil {
		return nil, err
	}
	return backup.WithKeys(s, keys), nil
}
