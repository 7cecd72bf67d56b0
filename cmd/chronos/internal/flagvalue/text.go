package flagvalue

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Invisible reports whether r is an invisible character that is trimmed from the ends of a value:
// any kind of space, the carriage return of a Windows file, or a byte order mark.
func Invisible(r rune) bool {
	return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b'
}

// Bare returns a value without the invisible characters around it. It rejects quotes around the
// value. A shell removes those, but `docker run --env-file` keeps them, and a word processor turns
// them into typographic ones. Taken literally, they would name another file or directory.
func Bare(text string) (string, error) {
	const plainQuotes = "\"'`"
	text = strings.TrimFunc(text, Invisible)
	first, _ := utf8.DecodeRuneInString(text)
	last, _ := utf8.DecodeLastRuneInString(text)
	opens := first == '`' || unicode.Is(unicode.Quotation_Mark, first)
	// A value such as User:CN="a,b" ends with the second quote of its own pair.
	closes := strings.ContainsRune(plainQuotes, last) && strings.Count(text, string(last))%2 == 1
	if opens || closes {
		return "", errors.New("quotes are not part of a value, and only a shell removes them; " +
			"write the value without quotes")
	}
	return text, nil
}

// noControls rejects control characters, which usually come from a line that was split or joined by
// accident.
func noControls(text string) error {
	if i := strings.IndexFunc(text, unicode.IsControl); i >= 0 {
		return fmt.Errorf("the value has a character %q within it; remove it", text[i])
	}
	return nil
}

// directoryValue is a Value for a directory that is created if it does not exist. It is validated
// strictly, because a mistake in the path would silently create a new, empty directory.
type directoryValue struct{ *Value[string] }

// Directory returns a value for the path of a directory that is created if it does not exist.
func Directory(target *string) directoryValue { return directoryValue{Text(target, "directory")} }

// Set stores a path. It rejects a trailing comment, a leading ~ and shell variables, unless a path
// with exactly that name exists.
func (v directoryValue) Set(text string) error {
	bare, err := Bare(text)
	if _, statErr := os.Lstat(text); statErr == nil {
		if bare == text {
			return v.Value.Set(text)
		}
		// Version 0.1.0 created such directories. The bare name would hide their data behind a new one.
		return fmt.Errorf("a directory with exactly this name exists, quotes and spaces included; "+
			"rename it, or name it as %s", exactPath(text))
	}
	if err != nil {
		return err
	}
	switch _, comment, _ := strings.Cut(bare, " #"); {
	case comment != "":
		return fmt.Errorf("%q would be part of the name; put the comment on a line of its own",
			"#"+comment)
	case bare == "~" || strings.HasPrefix(bare, "~/"):
		return errors.New("only a shell expands ~ to the home directory; write the path in full")
	case strings.HasPrefix(bare, "$") || strings.Contains(bare, "${"):
		return errors.New("only a shell expands variables; write the path in full")
	}
	return v.Value.Set(text)
}

// exactPath returns an equivalent path that Bare leaves unchanged.
func exactPath(text string) string {
	if !filepath.IsAbs(text) {
		text = "./" + text
	}
	return text + "/."
}

// nameValue is a flag value that is taken exactly as it is given.
type nameValue struct{ *Value[string] }

// Name returns a value for the name of a user or a client. Unlike Text, it keeps quotes and spaces.
// It rejects an empty name, which usually comes from an unset shell variable.
func Name(target *string) nameValue { return nameValue{Text(target, "name")} }

// Set stores a name.
func (v nameValue) Set(text string) error {
	if text == "" {
		return errors.New("the name is empty")
	}
	*v.Target = text
	return noControls(text)
}
