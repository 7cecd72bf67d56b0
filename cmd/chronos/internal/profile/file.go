package profile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"

	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// fileBytesMax limits the size of the profile file. It leaves room for thousands of profiles.
const fileBytesMax = 1 << 20

const fileHeader = "# chronos profile rewrites this file, and does not keep comments.\n"

// validName matches the names that a profile can have.
// It takes milliseconds to compile, which not every command should spend.
var validName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[\pL\pN][\pL\pN._-]{0,63}$`)
})

// Profile holds the addresses of one cluster, and the settings for connecting to it.
type Profile struct {
	Bootstrap []string `json:"bootstrap" yaml:"bootstrap"`
	// HTTP is the address of the HTTP API. If it is empty, commands ask a bootstrap broker for it.
	HTTP string `json:"http,omitempty" yaml:"http,omitempty"`

	Security `yaml:",inline"`
}

// File is the content of the profile file.
type File struct {
	// Current names the profile that chronos profile use has chosen. It is empty if there is none.
	Current  string             `yaml:"current,omitempty"`
	Profiles map[string]Profile `yaml:"profiles"`
}

// location returns the path of the profile file, which need not exist.
func location() (string, error) {
	dir, err := os.UserConfigDir()
	return filepath.Join(dir, "chronos", "profiles.yaml"), err
}

// Load reads the profile file. A user without that file has no profiles, and so has a service
// account whose home directory is missing or inaccessible.
func Load() (*File, error) {
	f := &File{Profiles: map[string]Profile{}}
	path, err := location()
	if err != nil {
		return f, nil
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission),
		errors.Is(err, syscall.ENOTDIR):
		return f, nil
	case err == nil && info.Size() > fileBytesMax:
		err = fmt.Errorf("the file is larger than %s", flagvalue.FormatSize(fileBytesMax))
	case err == nil:
		err = f.read(path)
	}
	if err != nil {
		return nil, usage.Errorf("profile file %s: %v; correct or delete the file", path, err)
	}
	for name, p := range f.Profiles {
		p.resolvePaths(filepath.Dir(path))
		f.Profiles[name] = p
	}
	return f, nil
}

// Find returns the profile with the given name, or an error that lists the existing names.
func (f *File) Find(name string) (Profile, error) {
	p, ok := f.Profiles[name]
	switch {
	case ok:
		return p, nil
	case len(f.Profiles) == 0:
		return p, usage.Errorf("there is no profile %q; create it with chronos profile set", name)
	default:
		return p, usage.Errorf("there is no profile %q; the profiles are %s",
			name, strings.Join(f.names(), ", "))
	}
}

func (f *File) names() []string { return slices.Sorted(maps.Keys(f.Profiles)) }

// read parses the file node by node, so that an error names a line and no Go type.
func (f *File) read(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := eachEntry(document.Content[0], f.readEntry); err != nil {
			return err
		}
	}
}

func (f *File) readEntry(key, value *yaml.Node) (err error) {
	switch key.Value {
	case "current":
		f.Current, err = textOf(value)
		return err
	case "profiles":
		return eachEntry(value, f.readProfile)
	default:
		return fmt.Errorf("line %d: unknown key %q; want current or profiles", key.Line, key.Value)
	}
}

func (f *File) readProfile(name, settings *yaml.Node) error {
	if err := checkName(name.Value); err != nil {
		return fmt.Errorf("line %d: %w", name.Line, err)
	}
	var p Profile
	if err := eachEntry(settings, p.readEntry); err != nil {
		return err
	}
	if len(p.Bootstrap) == 0 {
		return fmt.Errorf("line %d: profile %q has no bootstrap addresses", name.Line, name.Value)
	}
	if err := p.check(); err != nil {
		return fmt.Errorf("line %d: profile %q: %w", name.Line, name.Value, err)
	}
	f.Profiles[name.Value] = p
	return nil
}

func (p *Profile) readEntry(key, value *yaml.Node) error {
	text, err := textOf(value)
	if err != nil {
		return err
	}
	switch key.Value {
	case "bootstrap":
		err = flagvalue.Brokers(&p.Bootstrap).Set(text)
	case "http":
		err = flagvalue.Optional(flagvalue.HTTPAddress(&p.HTTP)).Set(text)
	default:
		flags := p.flags()
		if flags.Lookup(key.Value) == nil {
			return fmt.Errorf("line %d: unknown key %q; want one of bootstrap, http, %s", key.Line,
				key.Value, strings.Join(usage.FlagNames(flags), ", "))
		}
		err = flags.Lookup(key.Value).Value.Set(text)
	}
	if err != nil {
		return fmt.Errorf("line %d: %s: %w", key.Line, key.Value, err)
	}
	return nil
}

// eachEntry calls visit for each key of a mapping. An empty node counts as an empty mapping.
func eachEntry(node *yaml.Node, visit func(key, value *yaml.Node) error) error {
	if node.Kind != yaml.MappingNode && node.Tag != "!!null" {
		return fmt.Errorf("line %d: want lines of the form \"key: value\"", node.Line)
	}
	seen := map[string]int{}
	for entry := range slices.Chunk(node.Content, 2) {
		key := entry[0]
		if line, twice := seen[key.Value]; twice {
			return fmt.Errorf("line %d: key %q was already given on line %d", key.Line, key.Value, line)
		}
		seen[key.Value] = key.Line
		if err := visit(key, entry[1]); err != nil {
			return err
		}
	}
	return nil
}

// textOf returns a single value as it is, and the items of a list separated by commas.
func textOf(node *yaml.Node) (string, error) {
	items := []*yaml.Node{node}
	if node.Kind == yaml.SequenceNode {
		items = node.Content
	}
	var words []string
	for _, item := range items {
		if item.Kind != yaml.ScalarNode {
			return "", fmt.Errorf("line %d: want a plain value", item.Line)
		}
		if item.Tag != "!!null" {
			words = append(words, item.Value)
		}
	}
	return strings.Join(words, ","), nil
}

func checkName(name string) error {
	if validName().MatchString(name) {
		return nil
	}
	return usage.Errorf("invalid profile name %q; want a letter or digit, followed by up to 63 "+
		"letters, digits, dots, hyphens or underscores", name)
}

// Add adds a profile and makes it current, in memory. It does not replace a different profile.
func (f *File) Add(name string, p Profile) error {
	if err := checkName(name); err != nil {
		return err
	}
	if old, exists := f.Profiles[name]; exists && !reflect.DeepEqual(old, p) {
		return usage.Errorf("profile %s already exists with other settings", name)
	}
	f.Profiles[name], f.Current = p, name
	return nil
}

// update loads the profile file, applies change, and saves the result.
func update(change func(*File) error) error {
	f, err := Load()
	if err != nil {
		return err
	}
	if err := change(f); err != nil {
		return err
	}
	return f.Save()
}

// Save writes the profile file.
func (f *File) Save() error {
	if err := f.write(); err != nil {
		return fmt.Errorf("save the profiles: %w; XDG_CONFIG_HOME or HOME must name a writable "+
			"directory", err)
	}
	return nil
}

// write replaces the file atomically, so that a concurrent command never reads a partial file.
func (f *File) write() error {
	path, err := location()
	if err != nil {
		return err
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // The rename must not replace a symbolic link.
	}
	text := bytes.NewBufferString(fileHeader)
	encoder := yaml.NewEncoder(text)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(f), encoder.Close()); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	temporary, err := os.CreateTemp(filepath.Dir(path), ".profiles-*") // has mode 0600
	if err != nil {
		return err
	}
	_, err = text.WriteTo(temporary)
	if err = errors.Join(err, temporary.Sync(), temporary.Close()); err == nil {
		err = os.Rename(temporary.Name(), path)
	}
	if err != nil {
		_ = os.Remove(temporary.Name()) // The first error is the one to report.
	}
	return err
}
