package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"gopkg.in/yaml.v3"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// envPrefix begins the name of every environment variable that sets a flag: --tick-ms is
// CHRONOS_TICK_MS.
const envPrefix = "CHRONOS_"

// configFileMax bounds the configuration file: there are a few dozen keys.
const configFileMax = 1 << 20

// envElsewhere matches variables that begin with CHRONOS_ and are not ours to judge: what the tests
// read, what chronos share work tells a job, and what Kubernetes sets in every pod beside a service
// whose name begins with chronos.
var envElsewhere = regexp.MustCompile(`^CHRONOS_(REQUIRE_.*|TEST_.*|JOB_.*|BIN|MUTANT)$` +
	`|^CHRONOS_(.+_)?(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT|PORT_\d+_(TCP|UDP)(_.*)?)$`)

// ApplySources completes the flags that the command line left alone: first from the environment,
// then from the file that --config or CHRONOS_CONFIG names. What neither says keeps its default.
func ApplySources(flags *pflag.FlagSet, environ []string) error {
	if err := applyEnv(flags, environ); err != nil {
		return err
	}
	file := flags.Lookup("config").Value.String()
	if file == "" {
		return nil
	}
	return applyFile(flags, file)
}

// applyEnv sets every flag that has a CHRONOS_ variable and was not given on the command line. A
// value is checked even where the command line goes first, so that a mistake does not lie in wait.
func applyEnv(flags *pflag.FlagSet, environ []string) error {
	environ = slices.Clone(environ)
	slices.Sort(environ) // so that of two mistakes it is always the same one that is named
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, envPrefix) || envElsewhere.MatchString(name) {
			continue
		}
		flag := flags.Lookup(flagName(name))
		if flag == nil || envName(flag.Name) != name {
			return usage.Errorf("unknown environment variable %s; did you mean %s?",
				name, envName(usage.Nearest(flagName(name), usage.FlagNames(flags))))
		}
		if err := setUnlessChanged(flags, flag, value); err != nil {
			return usage.Errorf("environment variable %s=%q: %v", name, value, err)
		}
	}
	return nil
}

// applyFile sets every flag that has a key in the YAML file and was given neither on the command
// line nor in the environment.
func applyFile(flags *pflag.FlagSet, path string) error {
	mapping, err := readMapping(path)
	if err != nil {
		return err
	}
	seen := make(map[string]int)
	for i := 0; i+1 < len(mapping); i += 2 {
		key, value := mapping[i], mapping[i+1]
		at := fmt.Sprintf("%s:%d", path, key.Line)
		flag := flags.Lookup(key.Value)
		if !slices.Contains(keyNames(flags), key.Value) {
			return usage.Errorf("%s: unknown key %q; did you mean %q?",
				at, key.Value, usage.Nearest(key.Value, keyNames(flags)))
		}
		if line, twice := seen[key.Value]; twice {
			return usage.Errorf("%s: key %q was already given on line %d", at, key.Value, line)
		}
		seen[key.Value] = key.Line
		text, ok := valueOf(flag, value)
		if !ok {
			return usage.Errorf("%s: key %q wants one value", at, key.Value)
		}
		if err := setUnlessChanged(flags, flag, text); err != nil {
			return usage.Errorf("%s: %s: %q: %v", at, key.Value, text, err)
		}
	}
	return nil
}

// readMapping reads the file as one flat YAML mapping: key and value nodes in turn.
func readMapping(path string) ([]*yaml.Node, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, usage.Errorf("config file: %v", err)
	}
	if info.Size() > configFileMax {
		return nil, usage.Errorf("config file %s has %d bytes; the limit is %d",
			path, info.Size(), configFileMax)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, usage.Errorf("config file: %v", err)
	}
	// All documents are one configuration: people join files, and --- is left between them.
	var mapping []*yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(data)); ; {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return mapping, nil
		}
		if err != nil {
			return nil, usage.Errorf("config file %s: %v", path,
				cmp.Or(unreadable(data), usage.OneLine(err)))
		}
		switch root := document.Content[0]; {
		case root.Kind == yaml.MappingNode:
			mapping = append(mapping, root.Content...)
		case root.Tag != "!!null": // a document may be empty, or nothing but comments
			return nil, usage.Errorf("config file %s: want lines such as \"data-dir: ./data\"", path)
		}
	}
}

// unreadable says why a file cannot be read, where a parser of YAML says only that; empty: it does
// not know either.
func unreadable(data []byte) string {
	line := 0
	for text := range bytes.Lines(data) {
		line++
		key := bytes.TrimLeft(text, " \t")
		isComment, indent := bytes.HasPrefix(key, []byte("#")), text[:len(text)-len(key)]
		switch {
		case !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0:
			return fmt.Sprintf("line %d has a character that is not in UTF-8; save the file as UTF-8", line)
		case isComment:
			continue
		case bytes.HasPrefix(key, []byte("```")):
			return fmt.Sprintf("line %d is a fence of Markdown; leave it out", line)
		case bytes.ContainsRune(text, '\u00a0'):
			return fmt.Sprintf("line %d has a no-break space, which is none here; write a space", line)
		case bytes.IndexByte(indent, '\t') >= 0:
			return fmt.Sprintf("line %d begins with a tab; begin it with its key", line)
		}
	}
	return ""
}

// valueOf returns the text of a value. A flag that takes several may have them as a list.
func valueOf(flag *pflag.Flag, node *yaml.Node) (text string, ok bool) {
	if node.Kind == yaml.SequenceNode && flag.Value.Type() == flagvalue.ListKind {
		all := make([]string, len(node.Content))
		for i, one := range node.Content {
			all[i], ok = valueOf(flag, one)
			if !ok || one.Kind != yaml.ScalarNode {
				return "", false
			}
		}
		return strings.Join(all, ","), true
	}
	return node.Value, node.Kind == yaml.ScalarNode && node.Tag != "!!null"
}

// setUnlessChanged checks value against the flag and keeps it, unless a stronger source spoke
// first.
func setUnlessChanged(flags *pflag.FlagSet, flag *pflag.Flag, value string) error {
	if !flag.Changed {
		if err := flags.Set(flag.Name, value); err != nil {
			return usage.PlainCause(err)
		}
		return nil
	}
	// Set keeps what it accepts, so the stronger value is put back after the check.
	before := flag.Value.String()
	if err := flag.Value.Set(value); err != nil {
		return err
	}
	return flag.Value.Set(before)
}

// keyNames are the names that the configuration file may use: it cannot name another file.
func keyNames(flags *pflag.FlagSet) []string {
	isConfig := func(name string) bool { return name == "config" }
	return slices.DeleteFunc(usage.FlagNames(flags), isConfig)
}

func envName(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func flagName(env string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(env, envPrefix), "_", "-"))
}
