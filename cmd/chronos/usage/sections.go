package usage

import (
	"cmp"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Section is a heading of --help and the flags that appear under it.
type Section struct {
	Title string
	// Flags holds flag names, or patterns such as "peer-*". A flag appears at its first match. An
	// entry that matches no flag is ignored.
	Flags []string
}

// OtherFlags is the heading of the flags that belong to no section.
const OtherFlags = "Other flags"

const (
	// helpColumns is the width of the list of flags.
	helpColumns = 100
	// descriptionColumn is the indentation of descriptions. A longer flag gets a line of its own.
	descriptionColumn = 38
)

// GroupFlags makes the help of cmd, which has no subcommands, list its flags in sections.
func GroupFlags(cmd *cobra.Command, sections []Section) {
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		var text strings.Builder
		fmt.Fprintf(&text, "Usage:\n  %s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
		listed := map[string]bool{}
		for _, section := range sections {
			writeSection(&text, section, cmd.Flags(), listed)
		}
		writeSection(&text, Section{OtherFlags, []string{"*"}}, cmd.Flags(), listed)
		_, err := io.WriteString(cmd.OutOrStderr(), text.String())
		return err
	})
}

// writeSection writes the flags of a section that are not yet in listed, and adds them to it.
func writeSection(text *strings.Builder, s Section, flags *pflag.FlagSet, listed map[string]bool) {
	heading := "\n" + s.Title + ":\n"
	for _, pattern := range s.Flags {
		flags.VisitAll(func(flag *pflag.Flag) {
			if matches, _ := path.Match(pattern, flag.Name); matches && !flag.Hidden && !listed[flag.Name] {
				text.WriteString(heading + flagHelp(flag))
				heading, listed[flag.Name] = "", true
			}
		})
	}
}

// flagHelp returns the lines that describe a flag, wrapped at helpColumns.
func flagHelp(flag *pflag.Flag) string {
	line := "  --" + flag.Name
	if flag.Shorthand != "" {
		line = "  -" + flag.Shorthand + ", --" + flag.Name
	}
	if flag.NoOptDefVal == "" {
		line += " " + flag.Value.Type()
	}
	description := flag.Usage
	if flag.NoOptDefVal != "" && flag.DefValue == "true" {
		description += "; --" + flag.Name + "=false turns this off"
	}
	words := strings.Fields(description)
	if d := flag.DefValue; d != "" && d != "0" && d != "false" {
		words = append(words, "(default "+d+")")
	}
	var text strings.Builder
	for i, word := range words {
		if i == 0 && len(line)+2 > descriptionColumn || len(line)+1+len(word) > helpColumns {
			text.WriteString(line + "\n")
			line = ""
		}
		line = fmt.Sprintf("%-*s %s", descriptionColumn-1, line, word)
	}
	return text.String() + line + "\n"
}

// plainTypes maps the Go type names that pflag prints to the words that the help uses.
var plainTypes = map[string]string{
	"int16": "int", "int32": "int", "uint16": "int", "int32Slice": "ints", "stringArray": "string",
}

// shownValue is a flag value whose type has another name in the help. It also hides the method
// IsBoolFlag, for which pflag would print [=true|false] after a switch.
type shownValue struct {
	pflag.Value
	name string
}

// Type implements pflag.Value.
func (v shownValue) Type() string { return v.name }

// SimplifyHelp makes the help of root and its subcommands use plain words for the types of flags,
// and omit a default that is an empty list or that the flag's description already gives. It changes
// the flags only when the help is printed, because pflag's getters check the type's name.
func SimplifyHelp(root *cobra.Command) {
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			name := flag.Value.Type()
			if flag.DefValue == "[]" || strings.Contains(flag.Usage, "(default") {
				flag.DefValue = ""
			} else if plainTypes[name] == "" && name != "bool" {
				return
			}
			flag.Value = shownValue{flag.Value, cmp.Or(plainTypes[name], name)}
		})
		return printUsage(cmd)
	})
}
