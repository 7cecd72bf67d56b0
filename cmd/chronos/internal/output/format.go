package output

import "errors"

// Format is the value of the -o flag: "text" or "json".
type Format string

// String returns the name of the format.
func (f *Format) String() string { return string(*f) }

// Set accepts "text" or "json".
func (f *Format) Set(text string) error {
	if text != "text" && text != "json" {
		return errors.New("want text or json")
	}
	*f = Format(text)
	return nil
}

// Type returns the placeholder that --help shows.
func (f *Format) Type() string { return "text|json" }
