package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// profile is the selected profile, as Amazon's SDK reads it. The SDK skips a file, a line or a
// section that it cannot use, and so would choose another store or identity. loadProfile does not.
type profile struct {
	config.SharedConfig
	files [2]string // the config file and the credentials file
	// mentions has the names that the profile's lines set, whether the SDK uses them or not.
	mentions map[string]bool
	missing  error // names a file that a variable has chosen, and that does not exist
}

// profileLine matches a comment, a section's header or a property, and captures their names.
var profileLine = regexp.MustCompile(
	`^\s*(?:$|[#;]|\[\s*(?:profile\s+)?(.*?)\s*\]\s*(?:$|[#;])|([\w.-]+)\s*[=:])`)

func loadProfile(ctx context.Context, files vfs.FS, e config.EnvConfig) (p profile, err error) {
	name := cmp.Or(e.SharedConfigProfile, config.DefaultSharedConfigProfile)
	p.mentions, p.files = map[string]bool{}, [2]string{
		cmp.Or(e.SharedConfigFile, config.DefaultSharedConfigFilename()),
		cmp.Or(e.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
	}
	for i, variable := range []string{"AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"} {
		path := p.files[i]
		if _, err := files.Stat(path); err != nil {
			// A service often may not even enter its home directory, so only a chosen file counts.
			if env(variable) == "" {
				continue
			}
			p.missing = fmt.Errorf("read %s: %w", variable, err)
			if !errors.Is(err, fs.ErrNotExist) {
				return p, p.missing
			}
			continue
		}
		if err := p.checkFile(files, path, name); err != nil {
			return p, err
		}
	}
	load := func(configs []string) (config.SharedConfig, error) {
		return config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
			o.ConfigFiles, o.CredentialsFiles = configs, p.files[1:]
		})
	}
	p.SharedConfig, err = load(p.files[:1])
	p.Profile = name
	absent, _ := errors.AsType[config.SharedConfigProfileNotExistError](err)
	switch {
	case absent.Profile == name && e.SharedConfigProfile != "":
		return p, fmt.Errorf("AWS_PROFILE is %q, but %s has no [profile %[1]s], and %[3]s no [%[1]s]",
			name, p.files[0], p.files[1])
	case absent.Profile != name && err != nil:
		return p, fmt.Errorf("%s: %s", p, strings.Join(strings.Fields(err.Error()), " "))
	case p.mentions["services"] && len(p.Services.ServiceValues) == 0:
		return p, fmt.Errorf("%s sets services, but %s lacks that line or its [services NAME]",
			p, p.files[0])
	}
	// If both files have the profile, the SDK drops the endpoint of the credentials file.
	if alone, err := load([]string{}); err == nil {
		p.BaseEndpoint = cmp.Or(alone.BaseEndpoint, p.BaseEndpoint)
	}
	return p, nil
}

func (p profile) String() string { return fmt.Sprintf("the AWS profile %q", p.Profile) }

// checkFile refuses an unreadable or malformed file, and notes what it mentions for a profile.
func (p profile) checkFile(files vfs.FS, path, name string) error {
	text, err := files.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read the AWS profiles: %w", err)
	}
	var section string
	valueIndent := math.MaxInt // A line that is indented further continues the value above it.
	for i, line := range strings.Split(string(text), "\n") {
		names := profileLine.FindStringSubmatch(line)
		indent := len(line) - len(strings.TrimLeft(line, " \t"))
		if names == nil && indent > valueIndent {
			continue
		}
		if names == nil { // The line is not quoted, because it may hold a secret key.
			return fmt.Errorf("line %d of %s is neither [PROFILE] nor NAME = VALUE", i+1, path)
		}
		if hasValue := strings.TrimSpace(line[len(names[0]):]) != ""; names[2] != "" && hasValue {
			valueIndent = min(valueIndent, indent)
		} else if names[1]+names[2] != "" {
			valueIndent = math.MaxInt
		}
		if section = cmp.Or(names[1], section); section == name {
			p.mentions[strings.ToLower(names[2])] = true
		}
	}
	return nil
}
